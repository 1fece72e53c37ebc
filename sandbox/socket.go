package sandbox

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// sendFDs sends one message with descriptors through the runtime's poller.
func sendFDs(f *os.File, b []byte, fds []int) error {
	var oob []byte
	if len(fds) > 0 {
		oob = unix.UnixRights(fds...)
	}
	rc, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var e error
	err = rc.Write(func(s uintptr) bool {
		e = unix.Sendmsg(int(s), b, oob, nil, unix.MSG_NOSIGNAL)
		for errors.Is(e, unix.EINTR) {
			e = unix.Sendmsg(int(s), b, oob, nil, unix.MSG_NOSIGNAL)
		}
		return !errors.Is(e, unix.EAGAIN)
	})
	return errors.Join(err, e)
}

// recvFDs receives one message. A length of 0 is the end.
func recvFDs(f *os.File, b, oob []byte) (int, []int, error) {
	rc, err := f.SyscallConn()
	if err != nil {
		return 0, nil, err
	}
	var n, oobn int
	var e error
	err = rc.Read(func(s uintptr) bool {
		n, oobn, _, _, e = unix.Recvmsg(int(s), b, oob, unix.MSG_CMSG_CLOEXEC)
		for errors.Is(e, unix.EINTR) {
			n, oobn, _, _, e = unix.Recvmsg(int(s), b, oob, unix.MSG_CMSG_CLOEXEC)
		}
		return !errors.Is(e, unix.EAGAIN)
	})
	if err = errors.Join(err, e); err != nil {
		return 0, nil, err
	}
	return n, rights(oob[:oobn]), nil
}

// waitGone waits until the process behind a non-blocking pidfd is gone, and, if
// it was PID 1 of a namespace, everything in there before it.
func waitGone(pidfd *os.File) error {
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

// signalFD sends a signal through a pidfd; a process that is gone is no error.
func signalFD(pidfd *os.File, sig unix.Signal, flags int) error {
	err := withFD(pidfd, func(fd int) error { return unix.PidfdSendSignal(fd, sig, nil, flags) })
	if errors.Is(err, unix.ESRCH) || errors.Is(err, os.ErrClosed) {
		return nil
	}
	return err
}

// withFD calls use with a descriptor, which nobody can close meanwhile. It returns os.ErrClosed if
// that has happened before. Unlike File.Fd, it leaves the descriptor non-blocking.
func withFD(file syscall.Conn, use func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return os.ErrClosed
	}
	closed := raw.Control(func(fd uintptr) { err = use(int(fd)) })
	if closed != nil {
		return os.ErrClosed
	}
	return err
}

// duplicateFile returns another descriptor for a file, which others may close at any time.
func duplicateFile(f *os.File) (duplicate *os.File, err error) {
	err = withFD(f, func(fd int) error {
		other, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err == nil {
			duplicate = os.NewFile(uintptr(other), f.Name())
		}
		return err
	})
	return duplicate, err
}
