package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
	"holdfast/sandbox/internal/rawclone"
)

// Why a freeze did not last until its thaw.
var (
	ErrFreezeTimeout     = rawclone.ErrFreezeTimeout
	ErrFreezeInterrupted = rawclone.ErrFreezeInterrupted
)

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

// duplicateConn returns a socket for a freeze guard to watch. A closed one belongs to a sandbox that has ended.
func duplicateConn(conn *os.File) (*os.File, error) {
	duplicate, err := linux.DuplicateFile(conn)
	if errors.Is(err, os.ErrClosed) {
		return nil, ErrFreezeInterrupted
	}
	return duplicate, err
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
