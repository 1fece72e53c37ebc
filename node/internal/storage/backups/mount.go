package backups

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"holdfast/internal/atomicfile"
)

// These files in the data directory record that backups have gone to another file system.
const (
	snapshotsMounted = "backups.mounted"
	contentMounted   = "backups-content.mounted"
)

// requireMount refuses a directory that was on other storage and is now on the server's own
// disk, as when a mount has failed. Backups there would be lost with what they protect.
func (s *Service) requireMount(dir, marker string) error {
	marker = filepath.Join(s.host.DataDir, marker)
	own, err := deviceOf(s.host.DataDir)
	if err != nil {
		return err
	}
	device, err := deviceOf(dir)
	if err != nil {
		return err
	}
	_, err = os.Stat(marker)
	wasMounted := err == nil
	switch {
	case device == own && wasMounted:
		return fmt.Errorf("the storage for %s is not mounted: mount it, or delete %s to keep backups on the server's own disk", dir, marker)
	case device != own && !wasMounted:
		if err := atomicfile.WriteFile(marker, nil); err != nil { // a failing disk needs its backup all the more
			s.host.Log.Warn("could not record that backups are on other storage", "error", err)
		}
	}
	return nil
}

// deviceOf returns the file system on which a directory is, or would be created.
func deviceOf(dir string) (uint64, error) {
	info, err := os.Stat(dir + "/.") // the dot triggers an automount
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return deviceOf(parent)
	}
	if err != nil {
		return 0, err
	}
	return info.Sys().(*syscall.Stat_t).Dev, nil
}
