//go:build unix

package clispec

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// isFedByRelative reports whether a process writes to a pipe as in a shell's pipeline. That is a child of
// this process, of the wrappers that have passed the pipe on, or of their shell. Only Linux tells.
func isFedByRelative(pipe os.FileInfo) bool {
	has := func(pid, fd string) bool {
		info, err := os.Stat("/proc/" + pid + "/fd/" + fd)
		return err == nil && os.SameFile(info, pipe)
	}
	for pid := strconv.Itoa(os.Getpid()); ; {
		children, _ := os.ReadFile("/proc/" + pid + "/task/" + pid + "/children")
		if slices.ContainsFunc(strings.Fields(string(children)), func(child string) bool { return has(child, "1") }) {
			return true
		}
		if !has(pid, "0") {
			return false
		}
		status, _ := os.ReadFile("/proc/" + pid + "/status") // without it, the next round ends the search
		_, rest, _ := strings.Cut(string(status), "\nPPid:\t")
		pid, _, _ = strings.Cut(rest, "\n")
	}
}

// pipeHasData reports whether a pipe holds unread data. ssh and CI runners give
// every command an empty pipe as its input.
func pipeHasData(f *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&unix.POLLIN != 0
}
