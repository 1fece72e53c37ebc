package layout

// Archives name owners far above guestIDs, and the host has too few IDs to give each guest
// its own. So all guests share the host's upper half for those. No process of the host runs
// under them: they only own files, on mounts that are private to one jail.
const (
	SharedIDOffset = 1 << 31
	MaxSharedID    = 1<<31 - 2 // the next would be the host's invalid ID
)
