package sandbox

import (
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/fuseconn"
	"holdfast/sandbox/seccomp"
)

// A sandbox with Spec.Containers can create user namespaces, and mount file systems in those.
// It has no more rights in its own namespaces than any other. The kernel locks the mounts that
// a less privileged namespace inherits, so read-only mounts stay so and covers stay in place.

// The isolation layers that such a sandbox lacks besides Landlock, as Result.Weaker names them.
const (
	layerMountFilter = "mount_filter" // the refusal of namespaces, mounts and FUSE
	layerOOMScore    = "oom_score"    // only without Runtime.CanOpenProc
)

var fuseNode = DeviceNode{Path: "/dev/fuse", Major: 10, Minor: 229}

func (s Spec) validContainers() error {
	switch {
	case !s.Containers:
	case s.Account == nil:
		return invalid("Containers", "needs a host account")
	case s.Writable:
		return invalid("Containers", "cannot be combined with a writable root, whose /proc is read-only")
	}
	return nil
}

// withFUSE returns the devices of a sandbox with containers. d may be nil.
func (d *Devices) withFUSE() *Devices {
	var all Devices
	if d != nil {
		all = *d
	}
	all.Nodes = append(slices.Clone(all.Nodes), fuseNode)
	all.WritableProc = true // for the ID maps
	return &all
}

// nestedNamespaces is how many namespaces of each kind a sandbox may have. They also count against
// the host's root, who by default has one for each 256 KiB of the machine's memory.
func nestedNamespaces(memoryBytes int64) int {
	const memoryPerNamespace, least = 2 << 20, 8
	return int(max(memoryBytes/memoryPerNamespace, least))
}

// limitNamespaces sets the bounds of the sandbox's user namespace, which hold for all below it.
func (s *script) limitNamespaces(most int) {
	limit := func(kind string, n int) {
		file, text := "max_"+kind+"_namespaces", strconv.Itoa(n)
		s.do("open "+file, unix.SYS_OPENAT, rUserSysctl, file, unix.O_WRONLY|unix.O_CLOEXEC, 0).into(rFile)
		s.do("write "+file, unix.SYS_WRITE, rFile, text, len(text))
		s.do("close "+file, unix.SYS_CLOSE, rFile)
	}
	for _, kind := range []string{"user", "mnt", "ipc"} {
		limit(kind, most)
	}
	for _, kind := range []string{"net", "pid", "cgroup", "uts"} { // seccomp refuses them too
		limit(kind, 0)
	}
}

// allowContainers permits user, mount and IPC namespaces. The other kinds would expose the kernel's
// network configuration and cgroup mounts, and a covered /proc makes a pid namespace useless.
func allowContainers(p seccomp.Policy) {
	const refused = unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS
	without := func(flags uint64) seccomp.Rule {
		allowed := seccomp.Check{All: []seccomp.Cond{{Arg: 0, Mask: flags}}, Ret: seccomp.RetAllow}
		return seccomp.Rule{Checks: []seccomp.Check{allowed}, Default: seccomp.Errno(unix.EPERM)}
	}
	p.Rules[unix.SYS_CLONE] = without(refused)
	p.Rules[unix.SYS_UNSHARE] = without(refused | unix.CLONE_NEWTIME)
	for _, call := range []int{unix.SYS_SETNS, unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_PIVOT_ROOT, unix.SYS_CHROOT} {
		delete(p.Rules, call)
	}
	// After this error, programs fall back from the newer mount API to mount(2).
	for _, call := range []int{unix.SYS_FSOPEN, unix.SYS_OPEN_TREE} {
		p.Rules[call] = seccomp.Rule{Default: seccomp.Errno(unix.ENOSYS)}
	}
}

// missingLayers is Result.Weaker.
func (s *Sandbox) missingLayers() []string {
	names := s.rt.Weaker()
	if !s.containers {
		return names
	}
	names = append(names, abilityLandlock, layerMountFilter)
	if !s.rt.CanOpenProc() {
		names = append(names, layerOOMScore)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// abortFUSEAfter is how long killed processes get to end their FUSE connections themselves.
const abortFUSEAfter = time.Second

// abortOwnFUSE frees killed processes that wait for a FUSE server among them. SIGKILL does not end
// that wait, and a server that waits for itself or for another never closes its connection.
func (s *Sandbox) abortOwnFUSE() {
	s.mu.Lock()
	var pids []int
	if !s.released {
		pids, _ = s.group.PIDs() // an error leaves the sandbox stuck, which is reported
	}
	s.mu.Unlock()
	control, err := newMount("fusectl", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC, nil)
	if err == nil {
		defer control.Close()
		err = s.grantedFUSE.AbortOthers(control, pids)
	}
	if err != nil {
		s.rt.log.Warn("cannot abort the FUSE connections of a killed sandbox", "sandbox", s.id, "error", err)
	}
}

// noteGrantedFUSE comes before the task starts.
func (s *Sandbox) noteGrantedFUSE() (err error) {
	if s.containers {
		s.grantedFUSE, err = fuseconn.MountedIn(pidOf(s.pidfd))
	}
	return err
}
