package sandbox

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// ProxyPort is the port on the sandbox's own 127.0.0.1 where Spec.Proxy listens.
const ProxyPort = 3128

// proxyBacklog is short because no cgroup of the task is charged for what waits there.
const proxyBacklog = 128

// connect gives Spec.Proxy and Spec.Gateway their sockets. The node holds them, so
// the sandbox needs no interface that leads out.
func (s *Sandbox) connect(spec Spec) error {
	if spec.Proxy == nil && spec.Gateway == nil {
		return nil
	}
	s.connected.Store(true)
	ns := s.findNetwork()
	if ns == nil {
		return errors.New("cannot open the sandbox's network namespace")
	}
	defer ns.Close()
	return inNetwork(ns, func() error {
		if spec.Proxy != nil {
			listener, err := listenTCP([4]byte{127, 0, 0, 1}, ProxyPort)
			if err != nil {
				return fmt.Errorf("open the proxy's socket: %w", err)
			}
			spec.Proxy(listener)
		}
		if spec.Gateway != nil {
			spec.Gateway(s.newGateway(ns))
		}
		return nil
	})
}

// inNetwork calls f on a thread that is in a network namespace, and ends with f.
func inNetwork(ns *os.File, f func() error) error {
	return awaitThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter the sandbox's network namespace: %w", err)
		}
		return f()
	})
}

func listenTCP(addr [4]byte, port int) (*net.TCPListener, error) {
	listener, err := listen(unix.AF_INET, &unix.SockaddrInet4{Addr: addr, Port: port})
	if err != nil {
		return nil, err
	}
	return listener.(*net.TCPListener), nil
}

func listen(family int, addr unix.Sockaddr) (net.Listener, error) {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), "listener")
	defer file.Close()
	if err := unix.Bind(fd, addr); err != nil {
		return nil, os.NewSyscallError("bind", err)
	}
	if err := unix.Listen(fd, proxyBacklog); err != nil {
		return nil, os.NewSyscallError("listen", err)
	}
	return net.FileListener(file)
}
