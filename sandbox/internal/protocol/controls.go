package protocol

// Control is a part of the isolation that a test of package sandbox can switch
// off, to show that the test would notice. Nothing outside can.
type Control uint64

const (
	CtlNet Control = 1 << iota
	CtlReadOnly
	CtlCaps
	CtlNoNewPrivs
	CtlSeccomp
	CtlUser   // user ID of its own and nested user namespace
	CtlMask   // covers over parts of proc
	CtlNested // no user namespaces below
	CtlLandlock
	CtlCgroups // handled by the node, as is the next
	CtlGrants  // read-only grants
	CtlNoSuid  // grants without setuid bits and file capabilities
	CtlLimits  // resource limits
	CtlDump    // an init that nobody may look into
	CtlPID     // a pid namespace of its own
	CtlIPC     // an ipc namespace of its own
	CtlEnter   // being in its cgroups at all
	CtlTmp     // bounds of /tmp, /dev/shm and the scratch folder
	CtlFDs     // an init without the launcher's descriptors
	CtlNoDev   // grants without devices
	CtlLinks   // sources of grants without symbolic links; handled by the node, as is the next
	CtlCheck   // the check of a spec
	CtlHost    // a launcher that let go of the host's tree; this and the rest by the launcher
	CtlSelf    // a program that cannot be written to
	CtlFresh   // network namespaces in which nothing happened
	CtlTime    // a time namespace for the sandboxes
	CtlPrivate // grants that nothing is mounted into later; handled by the node
	CtlStamps  // time stamps without the packets that they are of
	CtlDebt    // deaths that wait for no CPU quota; handled by the node

	// The checks and resets between two tasks in one sandbox: see package traces.
	CtlLeftProcess
	CtlLeftFile
	CtlLeftAttribute
	CtlLeftIPC
	CtlLeftSocket
	CtlLeftNodeCall
	CtlLeftMemory
	CtlLeftLimit
	CtlLeftReader
	CtlResetSignals
	CtlResetFiles
	CtlResetMode
	CtlResetTimes
	CtlResetPeak
	CtlResetQuota
	CtlResetCPUTime
	CtlResetBootID
	CtlResetFence
)
