package sandbox

import (
	"errors"
	"os"
	"time"

	"holdfast/sandbox/internal/linux"
)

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

var errStuckCall = errors.New("the sandbox has ended, and a file system that it mounts does not respond")
