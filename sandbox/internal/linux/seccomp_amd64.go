package linux

import "golang.org/x/sys/unix"

// The calls that newer architectures lack.
var (
	legacyChownCalls = []int{unix.SYS_CHOWN, unix.SYS_LCHOWN}
	LegacyChmodCalls = []int{unix.SYS_CHMOD}
)
