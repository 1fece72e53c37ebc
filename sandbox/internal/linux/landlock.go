package linux

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// LandlockABI returns the kernel's version of the interface, 0 for none.
func LandlockABI() int {
	v, _, e := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if e != 0 {
		return 0
	}
	return usableLandlock(int(v), probeRuleset)
}

// LandlockNet is from which ABI of Landlock on there are rules of TCP ports.
const LandlockNet = 4

// usableLandlock lowers the ABI that the kernel reports to one whose rulesets it accepts.
// Some RHEL 9 kernels report 6, but refuse the signal scope.
func usableLandlock(abi int, create func(unix.LandlockRulesetAttr) error) int {
	scopes := unix.LandlockRulesetAttr{Scoped: unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | unix.LANDLOCK_SCOPE_SIGNAL}
	if abi >= 6 && errors.Is(create(scopes), unix.EINVAL) {
		return 5
	}
	return abi
}

// probeRuleset creates a Landlock ruleset and discards it.
func probeRuleset(attr unix.LandlockRulesetAttr) error {
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr), 0)
	if errno != 0 {
		return errno
	}
	return unix.Close(int(fd))
}
