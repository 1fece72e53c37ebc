package linux

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/seccomp"
)

// ReturnZero makes calls succeed without effect.
func ReturnZero(p seccomp.Policy, calls ...int) {
	for _, call := range calls {
		p.Rules[call] = seccomp.Rule{Default: seccomp.Errno(0)}
	}
}

// OwnerCalls change the owner of a file or the user of a process. A sandbox has one
// user, so they would fail, and package managers with them.
var OwnerCalls = append([]int{
	unix.SYS_FCHOWN, unix.SYS_FCHOWNAT, unix.SYS_SETGROUPS,
	unix.SYS_SETUID, unix.SYS_SETREUID, unix.SYS_SETRESUID, unix.SYS_SETGID, unix.SYS_SETREGID, unix.SYS_SETRESGID,
}, legacyChownCalls...)

// InstallFilter binds the calling thread and what it starts.
func InstallFilter(p seccomp.Policy) error {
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

// ChmodCalls change the mode of a file.
var ChmodCalls = append([]int{unix.SYS_FCHMOD, unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2}, LegacyChmodCalls...)

// SetxattrCalls set an extended attribute.
var SetxattrCalls = []int{unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR}
