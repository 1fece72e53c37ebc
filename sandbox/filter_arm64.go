package sandbox

import "golang.org/x/sys/unix"

// This architecture has only the calls that take a descriptor.
var legacyChownCalls, legacyChmodCalls []int

// pathFirstCalls look a path up, for Trace.
var pathFirstCalls = []int64{unix.SYS_EXECVE}
