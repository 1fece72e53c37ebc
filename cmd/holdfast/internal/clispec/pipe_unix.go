//go:build unix

package clispec

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// isFedBySibling reports whether another child of this process's parent writes to a pipe, as in a shell's
// pipeline. Only Linux tells.
func isFedBySibling(pipe os.FileInfo) bool {
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", os.Getppid()))
	for pid := range strings.FieldsSeq(string(children)) {
		if stdout, err := os.Stat("/proc/" + pid + "/fd/1"); err == nil && os.SameFile(stdout, pipe) {
			return true
		}
	}
	return false
}

// pipeHasData reports whether a pipe holds unread data. ssh and CI runners give
// every command an empty pipe as its input.
func pipeHasData(f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&unix.POLLIN != 0
}
