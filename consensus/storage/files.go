package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	dirMode  fs.FileMode = 0o700
	fileMode fs.FileMode = 0o600

	tmpSuffix = ".tmp"
)

// checkPrivate refuses a path that group or others may touch, or that another
// user (root aside) owns.
func checkPrivate(path string) error {
	st, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if st.Mode()&fs.ModeSymlink != 0 {
		return fmt.Errorf("%s: is a symbolic link: %w", path, ErrPermissions)
	}
	if p := st.Mode().Perm(); p&0o077 != 0 {
		return fmt.Errorf("%s: mode %04o lets group or others in: %w (chmod go= %s)", path, p, ErrPermissions, path)
	}
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		if uid := os.Geteuid(); int(sys.Uid) != uid && sys.Uid != 0 {
			return fmt.Errorf("%s: owned by uid %d, this process is %d: %w", path, sys.Uid, uid, ErrPermissions)
		}
	}
	return nil
}

// syncDir makes the entries of a folder durable.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// writeFile puts data at path so that after a crash either all or nothing of
// it is there. With exclusive set, an existing file is left alone and
// fs.ErrExist returned.
func writeFile(path string, data []byte, exclusive bool) error {
	return writeFileFrom(path, bytes.NewReader(data), exclusive)
}

// writeFileFrom is writeFile for content that is not in memory as a whole.
func writeFileFrom(path string, content io.Reader, exclusive bool) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*"+tmpSuffix) // mode 0600
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // gone already after a rename
	if _, err = io.Copy(f, content); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	// link fails when the name is taken; rename would replace it.
	if exclusive {
		err = os.Link(f.Name(), path)
	} else {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// readSmall reads a file of at most max bytes.
func readSmall(path string, max int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, max+1))
	if err == nil && int64(len(b)) > max {
		err = &DamageError{File: path, Where: fmt.Sprintf("offset %d", max), Err: errors.New("longer than its format allows")}
	}
	return b, err
}

// lockDir takes the folder for this process. The lock dies with the process,
// so nothing has to be cleaned up after a kill.
func lockDir(dir string) (*os.File, error) {
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, fileMode)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w by another process; stop it first", dir, ErrInUse)
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}

// unlockDir releases the lock before it closes the file. A child that has been forked
// and has yet to exec shares the descriptor, and would keep the lock.
func unlockDir(lock *os.File) error {
	_ = unix.Flock(int(lock.Fd()), unix.LOCK_UN) // closing releases it too
	return lock.Close()
}
