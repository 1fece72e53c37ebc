package sandbox

import (
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/seccomp"
)

// setupCalls are those that only the launcher and the scripts make, and no task without containers.
var setupCalls = []int{
	unix.SYS_CLONE3, unix.SYS_UNSHARE, unix.SYS_SETNS,
	unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_MOVE_MOUNT, unix.SYS_PIVOT_ROOT, unix.SYS_CHROOT,
	unix.SYS_FSOPEN, unix.SYS_FSCONFIG, unix.SYS_FSMOUNT, unix.SYS_OPEN_TREE,
	unix.SYS_SETHOSTNAME, unix.SYS_PRLIMIT64, unix.SYS_OPENAT2,
}

// filterCalls puts this thread, and all inits that it forks, behind the tasks'
// filter but for what it takes to set a sandbox up. An init then installs the rest
// of the filter, which is short: the kernel translates each filter that is
// installed, and for the whole one that took a twentieth of a sandbox's time.
func (l *launcher) filterCalls() error {
	first, rest, err := splitPolicy()
	if err != nil {
		return err
	}
	if l.filters, err = compileFilters(rest); err != nil {
		return err
	}
	return installFilter(first)
}

// splitPolicy returns the launcher's part of the tasks' policy, and the rest.
func splitPolicy() (first, rest seccomp.Policy, err error) {
	policy, err := seccomp.Task()
	if err != nil {
		return first, rest, err
	}
	first, rest = seccomp.Split(policy, slices.Concat(setupCalls, chmodCalls, setxattrCalls, memoryPolicyCalls, []int{unix.SYS_CLONE})...)
	first, rest = seccomp.DeferRouteSockets(first, rest)
	return first, rest, nil
}

// compileFilters returns the rest of the filter for each kind of sandbox.
func compileFilters(rest seccomp.Policy) (map[filterKind][]unix.SockFilter, error) {
	filters := map[filterKind][]unix.SockFilter{}
	for _, kind := range []filterKind{{}, {setgidDirs: true}, {setgidDirs: true, containers: true}, {writable: true}, {writable: true, setgidDirs: true}, {writable: true, setuid: true}} {
		for _, kind.supervised = range []bool{false, true} {
			for _, kind.gpu = range []bool{false, true} {
				filter, err := seccomp.Compile(kind.adjust(rest))
				if err != nil {
					return nil, err
				}
				filters[kind] = filter
			}
		}
	}
	return filters, nil
}

// filterKind selects the rest of the filter.
type filterKind struct{ writable, setuid, setgidDirs, supervised, gpu, containers bool } // as in sandboxRequest

func filterKindOf(r *sandboxRequest) filterKind {
	return filterKind{writable: r.Writable, setuid: r.Setuid, setgidDirs: r.SetgidDirs && !r.Setuid, supervised: r.Listener != 0, gpu: r.GPU, containers: r.containers()}
}

// ownerCalls change the owner of a file or the user of a process. A sandbox has one
// user, so they would fail, and package managers with them.
var ownerCalls = append([]int{
	unix.SYS_FCHOWN, unix.SYS_FCHOWNAT, unix.SYS_SETGROUPS,
	unix.SYS_SETUID, unix.SYS_SETREUID, unix.SYS_SETRESUID, unix.SYS_SETGID, unix.SYS_SETREGID, unix.SYS_SETRESGID,
}, legacyChownCalls...)

var chmodCalls = append([]int{unix.SYS_FCHMOD, unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2}, legacyChmodCalls...)

func (k filterKind) adjust(p seccomp.Policy) seccomp.Policy {
	p.Rules = maps.Clone(p.Rules)
	if k.writable {
		returnZero(p, ownerCalls...)
	}
	if k.setuid { // packages contain such files; every mount ignores the bits
		for _, call := range chmodCalls {
			delete(p.Rules, call)
		}
	}
	if k.gpu {
		allowMemoryPolicy(p)
	}
	if k.containers {
		allowContainers(p)
	}
	if k.supervised && k.setgidDirs {
		p = seccomp.SuperviseLongAttributes(p, setxattrCalls...)
		p = seccomp.SuperviseSetgid(p, 1, append([]int{unix.SYS_FCHMOD}, legacyChmodCalls...)...)
		p = seccomp.SuperviseSetgid(p, 2, unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2)
	}
	if k.supervised {
		return seccomp.Supervise(p)
	}
	return p
}

// returnZero makes calls succeed without effect.
func returnZero(p seccomp.Policy, calls ...int) {
	for _, call := range calls {
		p.Rules[call] = seccomp.Rule{Default: seccomp.Errno(0)}
	}
}

// installFilter binds the calling thread and what it starts.
func installFilter(p seccomp.Policy) error {
	own, err := seccomp.Compile(p)
	if err != nil {
		return err
	}
	prog := unix.SockFprog{Len: uint16(len(own)), Filter: &own[0]}
	_, _, e := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&prog)))
	runtime.KeepAlive(own)
	if e != 0 {
		return fmt.Errorf("install a seccomp filter: %w", e)
	}
	return nil
}

// seccomp comes last: from here on the whole filter binds the init too.
func (s *script) seccomp(filter []unix.SockFilter, listenerFlags int) {
	if s.off&ctlSeccomp != 0 { // the launcher is without as well
		return
	}
	raw := unsafe.Slice((*byte)(unsafe.Pointer(&filter[0])), len(filter)*int(unsafe.Sizeof(filter[0])))
	prog := binary.NativeEndian.AppendUint64(nil, uint64(len(filter)))
	prog = binary.NativeEndian.AppendUint64(prog, uint64(s.bytes(raw)))
	s.do("install the seccomp filter", unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, listenerFlags, s.bytes(prog)).into(rFile)
	if listenerFlags != 0 {
		s.sendListener()
	}
}
