package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
	"holdfast/sandbox/internal/rawclone"
)

// Why a freeze did not last until its thaw.
var (
	ErrFreezeTimeout     = rawclone.ErrFreezeTimeout
	ErrFreezeInterrupted = rawclone.ErrFreezeInterrupted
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

// freeze lasts at most until one of two sockets hangs up.
func (v *Volume) freeze(init, launcher *os.File, timeout time.Duration) (thaw func() error, err error) {
	if err := v.checkDevice(); err != nil {
		return nil, err
	}
	target, err := linux.DuplicateFile(v.dir)
	if err != nil {
		return nil, err
	}
	freeze := rawclone.GuardCall{Trap: unix.SYS_IOCTL, Request: loopfs.IoctlFreeze}
	guard, err := rawclone.StartFreezeGuard(target, init, launcher, freeze, rawclone.GuardCall{Trap: unix.SYS_IOCTL, Request: loopfs.IoctlThaw}, timeout)
	if err != nil {
		return nil, fmt.Errorf("freeze the volume: %w", err)
	}
	return guard.Release, nil
}

// duplicateConns returns the sockets that hang up when the init and the launcher end.
func (s *Sandbox) duplicateConns() (init, launcher *os.File, err error) {
	err = ErrFreezeInterrupted
	s.withGroup(func() {
		if init, err = duplicateConn(s.conn); err != nil {
			return
		}
		if launcher, err = duplicateConn(s.l.conn); err != nil {
			init.Close()
		}
	})
	return init, launcher, err
}

// duplicateConn returns a socket for a freeze guard to watch. A closed one belongs to a sandbox that has ended.
func duplicateConn(conn *os.File) (*os.File, error) {
	duplicate, err := linux.DuplicateFile(conn)
	if errors.Is(err, os.ErrClosed) {
		return nil, ErrFreezeInterrupted
	}
	return duplicate, err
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

// pausePatience is how long a pause may take before it counts as stalled, where it can.
const pausePatience = 2 * time.Millisecond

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
		case time.Since(began) > pausePatience && freezer.MayStall():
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

// checkDevice makes sure that the volume's descriptor is on the loop device of its own
// file. Freezing any other file system could stop the whole machine.
func (v *Volume) checkDevice() error {
	var st unix.Stat_t
	if err := unix.Fstat(int(v.dir.Fd()), &st); err != nil {
		return err
	}
	device, _ := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))) // tmpfs has none
	loop := loopfs.OpenLoopOf(filepath.Base(device), v.image)
	if loop == nil {
		return errors.New("only a volume on its own loop device can be frozen")
	}
	return loop.Close()
}

// thawTimeout is how long the start of a node waits for volumes that are still being flushed.
const thawTimeout = 2 * time.Second

// ThawVolumes thaws those of the files that a process has left frozen, because it was
// killed together with its guard. Until then their writers cannot die, and the volumes
// cannot be opened. No Volume of this process may have one of the files.
//
// If a slow disk is still flushing a volume, it returns an error and thaws that one
// afterwards. OpenVolume waits for that.
func ThawVolumes(files []string) error {
	byName := map[string]string{}
	for _, file := range files {
		byName[filepath.Base(file)] = file
	}
	devices, _ := filepath.Glob("/sys/block/loop*")
	results := make(chan error, len(devices))
	pending := 0
	for _, dir := range devices {
		device := filepath.Base(dir)
		file, ours := byName[loopfs.BackingName(device)]
		if !ours {
			continue
		}
		image, _ := os.Stat(file)                // a file that is gone matches no device
		loop := loopfs.OpenLoopOf(device, image) // while it is open, the file stays locked
		if loop == nil {
			continue
		}
		pending++
		go func() {
			err := loopfs.ThawLoop(loop)
			if err != nil {
				err = fmt.Errorf("thaw %s: %w", file, err)
			}
			results <- err
		}()
	}
	var failed error
	for timeout := time.After(thawTimeout); pending > 0; pending-- {
		select {
		case err := <-results:
			failed = errors.Join(failed, err)
		case <-timeout:
			return errors.Join(failed, errStillFlushing)
		}
	}
	return failed
}

var errStillFlushing = errors.New("a volume is still being written to disk, and can be opened only afterwards")
