package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
)

// A granted path may be on a file system that hangs. Some calls into it cannot be
// interrupted, not even by SIGKILL, so nothing here waits for them for long.

// stuckAfter is how long such a call, or a killed process with grants, is waited for.
const stuckAfter = 5 * time.Second

const stuckWarning = "a sandbox's processes were killed, but are stuck in a file system that does not respond"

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

// boundEnd limits the waits for a killed sandbox's processes. It requires mu.
func (s *Sandbox) boundEnd() {
	if s.granted && !s.endBounded {
		s.endBounded = true
		_ = s.pidfd.SetReadDeadline(time.Now().Add(stuckAfter)) // it is pollable
	}
}

// awaitEnd waits until the processes of an ending sandbox are gone. It reports false if
// they are stuck. They have then been killed, and will run no further instruction.
func (s *Sandbox) awaitEnd() (gone bool) {
	s.mu.Lock()
	s.boundEnd()
	s.mu.Unlock()
	if s.containers {
		defer time.AfterFunc(abortFUSEAfter, s.abortOwnFUSE).Stop()
	}
	err := linux.WaitGone(s.pidfd)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.force(nil)
		return !s.alive()
	}
	if err != nil {
		s.rt.log.Error("lost sight of a sandbox", "sandbox", s.id, "error", err)
	}
	return true
}

// disposeLater removes a stuck sandbox once its processes are gone. Until then it keeps its
// host user and its cgroups.
func (s *Sandbox) disposeLater() {
	r := s.rt
	r.log.Warn(stuckWarning, "sandbox", s.id)
	r.stuck.Add(1)
	go func() {
		defer r.stuck.Add(-1)
		_ = linux.WaitGone(s.pidfd) // dispose reports an error
		r.mu.Lock()
		if r.isClosed() {
			r.mu.Unlock()
			return // the next start removes its cgroups
		}
		r.wg.Add(1)
		r.mu.Unlock()
		defer r.wg.Done()
		s.dispose()
	}()
}

var errStuckCall = errors.New("the sandbox has ended, and a file system that it mounts does not respond")

// awaitCall is linux.AwaitThread for calls into the sandbox's files. It gives up on f some time
// after the sandbox has ended, so that f cannot keep the node from stopping.
func (s *Sandbox) awaitCall(f func() error) error {
	if !s.granted {
		return linux.AwaitThread(f)
	}
	done := make(chan error, 1)
	linux.OnThread(func() { done <- f() })
	select {
	case err := <-done:
		return err
	case <-s.done:
	}
	select {
	case err := <-done:
		return err
	case <-time.After(stuckAfter):
		return errStuckCall
	}
}

// awaitKernel waits for a guest's kernel to exit, or to be stuck after a kill.
func (g *Guest) awaitKernel() {
	if len(g.spec.Mounts) > 0 {
		stop := context.AfterFunc(g.alive, func() { _ = g.kernel.SetReadDeadline(time.Now().Add(stuckAfter)) })
		defer stop()
	}
	g.stuck = errors.Is(linux.WaitGone(g.kernel), os.ErrDeadlineExceeded)
}

// removeLater removes the cgroups of a stuck guest once its processes are gone.
func (m *machine) removeLater(id string, group *cgroup.Group) {
	m.log.Warn(stuckWarning, "sandbox", id)
	m.stuck.Add(1)
	go func() {
		for {
			select {
			case <-time.After(time.Second):
			case <-m.stopHold:
				return // the next start removes them
			}
			if pids, _ := group.PIDs(); len(pids) == 0 {
				_ = group.Remove() // likewise
				m.stuck.Add(-1)
				return
			}
		}
	}()
}
