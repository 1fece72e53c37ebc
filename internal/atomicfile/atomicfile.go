// Package atomicfile replaces files so that a crash or a full disk leaves the old
// content or the new, never a part. It starts no goroutines and has no locks.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// Write replaces path with a file of mode 0600 that fill writes. The file and its
// name are durable when Write returns. A link at path is replaced, not followed.
// A crash can leave ".NAME-*" beside it, with NAME cut to 50 characters.
func Write(path string, fill func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), fmt.Sprintf(".%.50s-", filepath.Base(path)))
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // fails after the rename
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// WriteFile is Write for content that is in memory.
func WriteFile(path string, data []byte) error {
	return Write(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// SyncDir makes the names in a directory durable. It does nothing where that cannot
// be done: on Windows, and in a directory that the caller may write but not read.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, os.ErrPermission) {
		return nil
	} else if err != nil {
		return err
	}
	if runtime.GOOS != "windows" {
		err = dir.Sync()
	}
	return errors.Join(err, dir.Close())
}
