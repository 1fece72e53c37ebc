package remote

import (
	"cmp"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Address is an IPv4 address and a TCP port.
type Address struct {
	IP   [4]byte
	Port int
}

func (a Address) sockaddr() unix.Sockaddr { return &unix.SockaddrInet4{Addr: a.IP, Port: a.Port} }

// maxRetryPause bounds the pause between two tries to connect or to accept.
const maxRetryPause = 100 * time.Millisecond

// ErrEnded is what the node of a member that has ended makes a connect return.
const ErrEnded = unix.ENOPROTOOPT

// Dial connects from one of this member's addresses. It waits up to a timeout for a listener that is still starting.
func Dial(from [4]byte, to Address, timeout time.Duration) (*os.File, error) {
	if from == to.IP {
		from = [4]byte{127, 0, 0, 1} // see Listener.accept
	}
	deadline := time.Now().Add(timeout)
	for pause := time.Millisecond; ; pause = min(2*pause, maxRetryPause) {
		conn, err := connect(from, to)
		starting := errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETUNREACH)
		if !starting || time.Now().After(deadline) {
			return conn, err
		}
		time.Sleep(pause)
	}
}

func connect(from [4]byte, to Address) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	// With this, connect chooses the port, and it need only be unique for its destination.
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
	err = unix.Bind(fd, Address{IP: from}.sockaddr())
	if err == nil {
		err = unix.Connect(fd, to.sockaddr())
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return newConn(fd), nil
}

func newConn(fd int) *os.File {
	// Neither can fail for a TCP socket.
	_ = unix.SetNonblock(fd, true)
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	return os.NewFile(uintptr(fd), "connection")
}

// Listener takes the commands of a gang's members.
type Listener struct {
	Address Address // with the port that the kernel has chosen, if Listen got none
	socket  *os.File
}

// Listen does not need the member to have its address yet.
func Listen(at Address) (*Listener, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_FREEBIND, 1), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	if err == nil {
		err = unix.Bind(fd, at.sockaddr())
	}
	if err == nil {
		err = unix.Listen(fd, unix.SOMAXCONN)
	}
	bound, nameErr := unix.Getsockname(fd)
	if err := cmp.Or(err, nameErr); err != nil {
		unix.Close(fd)
		return nil, err
	}
	at.Port = bound.(*unix.SockaddrInet4).Port
	return &Listener{at, os.NewFile(uintptr(fd), "listener")}, nil
}

// Close makes Serve return. The commands that run go on.
func (l *Listener) Close() error { return l.socket.Close() }

// accept fails only after Close.
//
// It drops a connection from the listener's own address. The node makes those for `holdfast forward`
// and for a service's users, who may reach a port but not run commands.
func (l *Listener) accept() (*os.File, error) {
	raw, err := l.socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	for {
		var fd int
		var peer unix.Sockaddr
		var acceptErr error
		err := raw.Read(func(socket uintptr) bool {
			fd, peer, acceptErr = unix.Accept4(int(socket), unix.SOCK_CLOEXEC)
			return acceptErr != unix.EAGAIN
		})
		switch {
		case err != nil:
			return nil, err
		case acceptErr != nil: // it may be out of descriptors until a command ends
			time.Sleep(maxRetryPause)
		case peer.(*unix.SockaddrInet4).Addr == l.Address.IP:
			unix.Close(fd)
		default:
			return newConn(fd), nil
		}
	}
}
