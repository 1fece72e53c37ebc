package linux

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// WaitGone waits until the process behind a non-blocking pidfd is gone, and, if
// it was PID 1 of a namespace, everything in there before it.
func WaitGone(pidfd *os.File) error {
	rc, err := pidfd.SyscallConn()
	if err != nil {
		return err
	}
	return rc.Read(func(fd uintptr) bool {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(p, 0)
		return err == nil && n > 0
	})
}

// SignalFD sends a signal through a pidfd; a process that is gone is no error.
func SignalFD(pidfd *os.File, sig unix.Signal, flags int) error {
	err := WithFD(pidfd, func(fd int) error { return unix.PidfdSendSignal(fd, sig, nil, flags) })
	if errors.Is(err, unix.ESRCH) || errors.Is(err, os.ErrClosed) {
		return nil
	}
	return err
}

// PIDOf returns the ID of the process behind a pidfd, or 0 if it is gone.
func PIDOf(pidfd *os.File) int {
	_, after, _ := strings.Cut(ReadText(fmt.Sprintf("/proc/self/fdinfo/%d", pidfd.Fd())), "\nPid:")
	line, _, _ := strings.Cut(after, "\n")
	pid, _ := strconv.Atoi(strings.TrimSpace(line))
	return max(pid, 0)
}

// StatusNumber returns the end of a line of /proc/PID/status, which for an ID is its
// value in the innermost namespace, or -1.
func StatusNumber(status, field string) int {
	_, after, _ := strings.Cut(status, "\n"+field+":")
	line, _, _ := strings.Cut(after, "\n")
	n, err := strconv.Atoi(line[strings.LastIndexByte(line, '\t')+1:])
	if err != nil {
		return -1
	}
	return n
}

// DescendantsOf visits at most limit processes, because reused IDs could form a cycle.
func DescendantsOf(pid int, children map[int][]int, limit int) []int {
	found := children[pid]
	for i := 0; i < len(found) && i < limit; i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}

// WithoutExecs leaves out a sandbox's init, and the commands of Exec with all that they have started.
// Their supervisors are in the init's session, which the task's own command has left.
func WithoutExecs(pids []int, init int) []int {
	session := StatusNumber(ReadText(fmt.Sprintf("/proc/%d/status", init)), "NSsid")
	children := map[int][]int{}
	for _, pid := range pids {
		status := ReadText(fmt.Sprintf("/proc/%d/status", pid))
		if parent := StatusNumber(status, "PPid"); StatusNumber(status, "NSsid") != session {
			children[parent] = append(children[parent], pid)
		}
	}
	return DescendantsOf(init, children, len(pids))
}

// NamespacePIDs returns the IDs of a process, from the outermost pid namespace inwards.
func NamespacePIDs(pid int) [][]byte {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // one that is gone has none
	_, after, _ := bytes.Cut(status, []byte("\nNSpid:"))
	line, _, _ := bytes.Cut(after, []byte("\n"))
	return bytes.Fields(line)
}

// HardLimit returns this process's hard limit of a resource.
func HardLimit(resource int) uint64 {
	own := unix.Rlimit{Max: unix.RLIM_INFINITY}
	_ = unix.Getrlimit(resource, &own) // it fails only for an unknown resource
	return own.Max
}
