package linux

import (
	"errors"
	"net"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// WithFD calls use with a descriptor, which nobody can close meanwhile. If that has happened before, it
// returns os.ErrClosed for a file, and net.ErrClosed for a socket of package net. Unlike File.Fd, it
// leaves the descriptor non-blocking.
func WithFD(file syscall.Conn, use func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return os.ErrClosed
	}
	closed := raw.Control(func(fd uintptr) { err = use(int(fd)) })
	if errors.Is(closed, net.ErrClosed) {
		return closed
	}
	if closed != nil {
		return os.ErrClosed
	}
	return err
}

// DuplicateFile returns another descriptor for a file, which others may close at any time.
func DuplicateFile(f *os.File) (duplicate *os.File, err error) {
	err = WithFD(f, func(fd int) error {
		other, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err == nil {
			duplicate = os.NewFile(uintptr(other), f.Name())
		}
		return err
	})
	return duplicate, err
}

// CloseAll closes descriptors.
func CloseAll(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

// CloseFiles closes those that there are, and that are open still.
func CloseFiles(files []*os.File) {
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}

// ProcPath returns a path that leads to an open file, even to a detached mount.
func ProcPath(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// NoneReadable reports whether a read of any of the files would block.
func NoneReadable(files ...*os.File) bool {
	polled := make([]unix.PollFd, len(files))
	for i, f := range files {
		polled[i] = unix.PollFd{Fd: int32(f.Fd()), Events: unix.POLLIN}
	}
	for {
		n, err := unix.Poll(polled, 0)
		if err != unix.EINTR { // a signal interrupts even a poll that does not wait
			return err == nil && n == 0
		}
	}
}
