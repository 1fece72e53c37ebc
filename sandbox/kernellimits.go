package sandbox

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// This file has the limits on what cgroups do not count.

const (
	// softOpenFiles is what a process starts with: old programs loop over all of them.
	softOpenFiles = 4096
	// hardOpenFiles is what it may raise that to. It also bounds the descriptors that wait in sockets.
	hardOpenFiles = 65536
)

type rlimit struct {
	resource   int
	soft, hard uint64
}

// taskLimits are within this process's own hard limits: raising those needs a capability.
func taskLimits() []rlimit {
	limits := []rlimit{
		{unix.RLIMIT_NOFILE, softOpenFiles, hardOpenFiles},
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
		own := hardLimit(l.resource)
		limits[i] = rlimit{l.resource, min(l.soft, own), min(l.hard, own)}
	}
	return limits
}

func hardLimit(resource int) uint64 {
	own := unix.Rlimit{Max: unix.RLIM_INFINITY}
	_ = unix.Getrlimit(resource, &own) // it fails only for an unknown resource
	return own.Max
}

func (s *script) rlimits(limits []rlimit, req *sandboxRequest) {
	s.group = ctlLimits
	for _, r := range limits {
		if r.resource == unix.RLIMIT_NOFILE && req.OpenFiles > 0 {
			r.soft, r.hard = uint64(req.OpenFiles), uint64(req.OpenFiles)
		}
		if r.resource == unix.RLIMIT_MEMLOCK && req.LockedBytes > 0 {
			r.soft, r.hard = req.LockedBytes, req.LockedBytes
		}
		value := binary.NativeEndian.AppendUint64(binary.NativeEndian.AppendUint64(nil, r.soft), r.hard)
		s.do(fmt.Sprintf("set resource limit %d", r.resource), unix.SYS_PRLIMIT64, 0, r.resource, s.bytes(value), 0)
	}
	s.group = 0
}

// inotifyLimits are those of one attempt. The kernel counts instances and watches in an
// attempt's user namespace, in the launcher's, and against the host's root, who made
// that one. With root's gone, no service of the host can watch a file. So an attempt gets
// a sixteenth of root's, and a quarter of the watches if it asks.
type inotifyLimits struct{ instances, watches, maxWatches int }

func inotifyLimitsOf(rootInstances, rootWatches int) inotifyLimits {
	const leastInstances, leastWatches = 8, 8192 // whatever the host has
	return inotifyLimits{
		instances:  max(leastInstances, min(rootInstances/16, 128)),
		watches:    max(leastWatches, min(rootWatches/16, 65536)),
		maxWatches: max(leastWatches, rootWatches/4),
	}
}

// inotify is the same in the node, the launcher and a sandbox: these files are the host's everywhere.
var inotify = sync.OnceValue(func() inotifyLimits {
	return inotifyLimitsOf(readNumber("/proc/sys/fs/inotify/max_user_instances"), readNumber("/proc/sys/fs/inotify/max_user_watches"))
})

// limitWatches sets the bounds of the launcher's namespace, where each attempt is one user.
func limitWatches() error {
	for name, n := range map[string]int{"instances": inotify().instances, "watches": inotify().maxWatches} {
		err := os.WriteFile("/proc/sys/user/max_inotify_"+name, fmt.Append(nil, n), 0)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without
			return fmt.Errorf("limit what a task can watch: %w", err)
		}
	}
	return nil
}

// watches sets the bound of the attempt's own user namespace, while the init has capabilities there.
func (s *script) watches(asked int64) {
	text := strconv.FormatInt(cmp.Or(asked, int64(inotify().watches)), 10)
	s.group = ctlUser | ctlLimits
	s.do("open max_inotify_watches", unix.SYS_OPENAT, rUserSysctl, "max_inotify_watches", unix.O_WRONLY|unix.O_CLOEXEC, 0).maybe().into(rFile)
	s.do("limit the watches", unix.SYS_WRITE, rFile, text, len(text)).maybe()
	s.group = 0
}

// withinMachine refuses limits that this machine cannot give.
func (l Limits) withinMachine() error {
	if l.OpenFiles > 0 {
		if most := hardLimit(unix.RLIMIT_NOFILE); uint64(l.OpenFiles) > most {
			return invalid("Limits.OpenFiles", "%d, but this node allows %d: ask for fewer, or raise LimitNOFILE= in its systemd unit", l.OpenFiles, most)
		}
	}
	if l.Watches > 0 && l.Watches > int64(inotify().maxWatches) {
		return invalid("Limits.Watches", "%d, but this node allows %d, a quarter of fs.inotify.max_user_watches: ask for fewer, or raise that and restart the node",
			l.Watches, inotify().maxWatches)
	}
	return nil
}
