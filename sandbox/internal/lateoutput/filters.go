package lateoutput

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// PipeName returns what /proc shows for a pipe's descriptors, or "".
func PipeName(fd int) string {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return ""
	}
	return fmt.Sprintf("pipe:[%d]", st.Ino)
}

// hasFilter reports whether a process reads a pipe that none of them writes to. The command was
// its writer, so the process has reached the end of its input, and is about to finish.
func hasFilter(pids []int, commandStdin string) bool {
	stream := func(pid, fd int) string {
		name, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd)) // it may have exited
		return name
	}
	ended := map[string]bool{}
	for _, pid := range pids {
		if name := stream(pid, 0); strings.HasPrefix(name, "pipe:") && name != commandStdin && !isWritable(pid, "0") {
			ended[name] = true
		}
	}
	for _, pid := range pids {
		if len(ended) == 0 {
			break
		}
		delete(ended, stream(pid, 1))
		delete(ended, stream(pid, 2))
	}
	return len(ended) > 0
}
