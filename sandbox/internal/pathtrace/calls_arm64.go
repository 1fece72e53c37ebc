package pathtrace

import "golang.org/x/sys/unix"

// pathFirstCalls look a path up, which is their first argument.
var pathFirstCalls = []int64{unix.SYS_EXECVE}
