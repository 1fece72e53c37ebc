package unixsock

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
)

// maxPath is the size of Linux's sun_path, less the terminating NUL.
const maxPath = 107

// shorten returns an address for path that is valid until release is called.
func shorten(path string) (addr string, release func(), err error) {
	if len(path) <= maxPath || runtime.GOOS != "linux" {
		return path, func() {}, nil
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)), func() { dir.Close() }, nil
}

// Dial connects to the socket at path.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	addr, release, err := shorten(path)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: err}
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", addr)
}

// Listen creates a socket at path. Closing the listener removes it.
func Listen(path string) (net.Listener, error) {
	addr, release, err := shorten(path)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", addr)
	if err != nil {
		release()
		return nil, err
	}
	return &listener{l, release}, nil
}

type listener struct {
	net.Listener
	release func()
}

func (l *listener) Close() error {
	defer l.release() // Close unlinks the socket by its short address
	return l.Listener.Close()
}
