//go:build unix

package taskio

import (
	"os"

	"golang.org/x/sys/unix"
)

// pipeHasData reports whether a pipe holds unread data. ssh and CI runners give
// every command an empty pipe as its input.
func pipeHasData(f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&unix.POLLIN != 0
}
