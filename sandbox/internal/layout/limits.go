package layout

import (
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// This file has the limits on what cgroups do not count.

const (
	// SoftOpenFiles is what a process starts with: old programs loop over all of them.
	SoftOpenFiles = 4096
	// HardOpenFiles is what it may raise that to. It also bounds the descriptors that wait in sockets.
	HardOpenFiles = 65536
)

// Rlimit is one resource limit of a task's processes.
type Rlimit struct {
	Resource   int
	Soft, Hard uint64
}

// TaskLimits are within this process's own hard limits: raising those needs a capability.
func TaskLimits() []Rlimit {
	limits := []Rlimit{
		{unix.RLIMIT_NOFILE, SoftOpenFiles, HardOpenFiles},
		{unix.RLIMIT_STACK, 8 << 20, unix.RLIM_INFINITY}, // the memory limit bounds it
		// For these three, all sandboxes together count against the host's root.
		// Landlock lets nobody write to a message queue anyway.
		{unix.RLIMIT_MEMLOCK, 64 << 10, 64 << 10},
		{unix.RLIMIT_MSGQUEUE, 0, 0},
		{unix.RLIMIT_SIGPENDING, 1024, 1024},
		{unix.RLIMIT_RTPRIO, 0, 0},
		{unix.RLIMIT_NICE, 0, 0},
		// At 1, and only at 1, the kernel starts no core handler: with 0 it
		// would still pipe the core into the host's.
		{unix.RLIMIT_CORE, 1, 1},
	}
	for i, l := range limits {
		own := linux.HardLimit(l.Resource)
		limits[i] = Rlimit{l.Resource, min(l.Soft, own), min(l.Hard, own)}
	}
	return limits
}

// InotifyLimits are those of one attempt. The kernel counts instances and watches in an
// attempt's user namespace, in the launcher's, and against the host's root, who made
// that one. With root's gone, no service of the host can watch a file. So an attempt gets
// a sixteenth of root's, and a quarter of the watches if it asks.
type InotifyLimits struct{ Instances, Watches, MaxWatches int }

// InotifyLimitsOf derives an attempt's limits from those of the host's root.
func InotifyLimitsOf(rootInstances, rootWatches int) InotifyLimits {
	const leastInstances, leastWatches = 8, 8192 // whatever the host has
	return InotifyLimits{
		Instances:  max(leastInstances, min(rootInstances/16, 128)),
		Watches:    max(leastWatches, min(rootWatches/16, 65536)),
		MaxWatches: max(leastWatches, rootWatches/4),
	}
}

// Inotify is the same in the node, the launcher and a sandbox: these files are the host's everywhere.
var Inotify = sync.OnceValue(func() InotifyLimits {
	return InotifyLimitsOf(linux.ReadNumber("/proc/sys/fs/inotify/max_user_instances"), linux.ReadNumber("/proc/sys/fs/inotify/max_user_watches"))
})

// ClockStart is what the sandboxes' clocks show when their launcher starts, in
// seconds: above zero, which some programs take for "never".
const ClockStart = 60

// OOMScore is the oom_score_adj of every sandbox, so that the kernel kills those before the node.
const OOMScore = "900"
