package outputs

import (
	"errors"
	"os"
	"path/filepath"

	"holdfast/fsm"
	"holdfast/internal/atomicfile"
)

// Sync makes the files of a finished attempt outlast a power failure.
func (s *Store) Sync(task fsm.TaskID, attempt uint32) error {
	s.Persist(task, attempt)
	found := false
	for _, stream := range streams {
		f, err := os.Open(filepath.Join(s.cfg.Dir, name{task, attempt}.file(stream)))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil {
			return err
		}
		found = true
	}
	if !found {
		return nil
	}
	return atomicfile.SyncDir(s.cfg.Dir)
}
