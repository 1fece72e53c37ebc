package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/rawclone"
)

// Freeze keeps the sandbox from changing a volume until thaw is called.
//
// A volume from OpenVolume is frozen itself: it is flushed, and writers wait while
// readers and computation go on. A volume in memory cannot be, so all of the sandbox's
// processes are paused instead.
//
// The freeze also ends after the timeout, and when the sandbox or this process ends.
// Then thaw returns an error, and what was read meanwhile is not of one instant.
func (s *Sandbox) Freeze(v *Volume, timeout time.Duration) (thaw func() error, err error) {
	init, launcher, err := s.duplicateConns()
	if err != nil {
		return nil, err
	}
	defer linux.CloseFiles([]*os.File{init, launcher})
	if !v.onDisk {
		return s.pause(init, launcher, timeout)
	}
	return v.freeze(init, launcher, timeout)
}

// duplicateConns returns the sockets that hang up when the init and the launcher end.
func (s *Sandbox) duplicateConns() (init, launcher *os.File, err error) {
	err = ErrFreezeInterrupted
	s.touch(func() {
		if init, err = duplicateConn(s.conn); err != nil {
			return
		}
		if launcher, err = duplicateConn(s.l.conn); err != nil {
			init.Close()
		}
	})
	return init, launcher, err
}

// BeginChange keeps a volume in memory from being frozen until end is called, and waits
// while it is. The node calls it around its own changes to the sandbox's files, which
// pausing the processes would not stop. It must not wait for anything else meanwhile.
func (s *Sandbox) BeginChange() (end func()) {
	s.changing.RLock()
	return s.changing.RUnlock
}

func (s *Sandbox) pause(init, launcher *os.File, timeout time.Duration) (thaw func() error, err error) {
	s.changing.Lock()
	resume, err := s.pauseProcesses(init, launcher, timeout)
	if err != nil {
		s.changing.Unlock()
		return nil, err
	}
	return func() error {
		defer s.changing.Unlock()
		return resume()
	}, nil
}

func (s *Sandbox) pauseProcesses(init, launcher *os.File, timeout time.Duration) (resume func() error, err error) {
	var freezer *cgroup.Switch
	err = ErrFreezeInterrupted
	s.withGroup(func() { freezer, err = s.rt.cgroups.Switch(s.group) })
	if err != nil {
		return nil, err
	}
	target, err := os.OpenFile(freezer.File, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	freeze := rawclone.GuardCall{Trap: unix.SYS_WRITE, Text: freezer.Freeze}
	guard, err := rawclone.StartFreezeGuard(target, init, launcher, freeze, rawclone.GuardCall{Trap: unix.SYS_WRITE, Text: freezer.Thaw}, timeout)
	if err != nil {
		return nil, fmt.Errorf("pause the sandbox: %w", err)
	}
	ended := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.ended
	}
	began := time.Now()
	for wait := 100 * time.Microsecond; ; wait = min(2*wait, 10*time.Millisecond) {
		frozen, err := freezer.Frozen()
		switch {
		case ended():
			err = ErrFreezeInterrupted
		case err != nil || frozen:
		case time.Since(began) > timeout:
			err = ErrFreezeTimeout
		case freezer.Thawed(): // as by Kill
			err = ErrFreezeInterrupted
		case time.Since(began) > pauseStallAfter && freezer.MayStall():
			guard.Repeat()
		}
		if err != nil {
			return nil, cmp.Or(guard.Release(), err)
		}
		if frozen {
			break
		}
		time.Sleep(wait)
	}
	return func() error {
		thawed := freezer.Thawed() // as by Kill
		err := guard.Release()
		freezer.Leave()
		if err == nil && thawed {
			return ErrFreezeInterrupted
		}
		return err
	}, nil
}

// pauseStallAfter is how long a pause may take before it counts as stalled, where it can.
const pauseStallAfter = 2 * time.Millisecond
