package linux

import (
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// SendFDs sends one message with descriptors through the runtime's poller.
func SendFDs(f *os.File, b []byte, fds []int) error {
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

// RecvFDs receives one message. A length of 0 is the end.
func RecvFDs(f *os.File, b, oob []byte) (int, []int, error) {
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
	return n, ParseRights(oob[:oobn]), nil
}

// ParseRights returns the descriptors of a control message.
func ParseRights(oob []byte) []int {
	var fds []int
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil
	}
	for i := range msgs {
		if got, err := unix.ParseUnixRights(&msgs[i]); err == nil {
			fds = append(fds, got...)
		}
	}
	return fds
}

// Listen opens a stream socket with a short backlog, in the calling thread's network namespace.
func Listen(family int, addr unix.Sockaddr) (net.Listener, error) {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), "listener")
	defer file.Close()
	if err := unix.Bind(fd, addr); err != nil {
		return nil, os.NewSyscallError("bind", err)
	}
	if err := unix.Listen(fd, listenBacklog); err != nil {
		return nil, os.NewSyscallError("listen", err)
	}
	return net.FileListener(file)
}

// listenBacklog is short because no cgroup of the task is charged for what waits there.
const listenBacklog = 128
