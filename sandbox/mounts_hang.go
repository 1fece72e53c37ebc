package sandbox

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// A granted path may be on a file system that hangs. Some calls into it cannot be
// interrupted, not even by SIGKILL, so nothing here waits for them for long.

// stuckAfter is how long such a call, or a killed process with grants, is waited for.
const stuckAfter = 5 * time.Second

var errGrantHung = errors.New("its file system does not respond")

// openInTime returns the descriptor that open returns, unless that hangs in a grant.
func openInTime(m Mount, open func() (fd int, dir bool, err error)) (int, bool, error) {
	type opened struct {
		fd  int
		dir bool
		err error
	}
	done, late := make(chan opened), make(chan struct{})
	go func() {
		fd, dir, err := open()
		select {
		case done <- opened{fd, dir, err}:
		case <-late:
			if err == nil {
				unix.Close(fd)
			}
		}
	}()
	select {
	case o := <-done:
		return o.fd, o.dir, o.err
	case <-time.After(stuckAfter):
		close(late)
		return -1, false, fmt.Errorf("grant %s: %w", m.Source, errGrantHung)
	}
}
