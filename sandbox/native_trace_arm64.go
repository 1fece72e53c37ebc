package sandbox

import "golang.org/x/sys/unix"

// pathFirstCalls look a path up, for Trace.
var pathFirstCalls = []int64{unix.SYS_EXECVE}
