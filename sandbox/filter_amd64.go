package sandbox

import "golang.org/x/sys/unix"

// The calls that newer architectures lack.
var (
	legacyChownCalls = []int{unix.SYS_CHOWN, unix.SYS_LCHOWN}
	legacyChmodCalls = []int{unix.SYS_CHMOD}
)

// pathFirstCalls look a path up, for Trace.
var pathFirstCalls = []int64{unix.SYS_EXECVE, unix.SYS_OPEN, unix.SYS_STAT, unix.SYS_LSTAT, unix.SYS_ACCESS, unix.SYS_READLINK}
