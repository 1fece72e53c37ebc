package fsm

// Reached is a set of limits that an attempt has run into. A command can succeed regardless,
// with an incomplete result.
type Reached uint8

// The limits. The numbers are stored.
const (
	ReachedMemory     Reached = 1 << iota // a process was killed at the limit, or /dev/shm was full
	ReachedSpace                          // the working directory or /tmp was full
	ReachedScratch                        // the scratch directory was full
	ReachedPIDs                           // a process or thread was refused
	ReachedNodeMemory                     // a process was killed because the machine ran out of memory
	ReachedNodeOutput                     // the node cut the log below its limit, as on a full disk
)
