package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// openedFile is a file that the store keeps open.
type openedFile struct {
	path string
	info fs.FileInfo // nil if the backend has no such file
}

func statOpened(path string) openedFile {
	info, _ := os.Stat(path)
	return openedFile{path, info}
}

// CheckInPlace fails if the next Open would not find what is written now. Writes to
// a file that was deleted or replaced go on succeeding, so nothing else notices.
func (s *Store) CheckInPlace() error {
	for _, f := range s.opened {
		if f.info == nil {
			continue
		}
		info, err := os.Stat(f.path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(info, f.info) {
			return fmt.Errorf("%s was deleted or replaced", f.path)
		}
	}
	identity := filepath.Join(filepath.Dir(s.logs.path), identityFile)
	if _, err := os.Stat(identity); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s was deleted", identity)
	}
	return nil
}
