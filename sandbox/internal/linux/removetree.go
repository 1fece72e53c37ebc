package linux

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// RemoveTree removes a name in a directory with all that is below it. Unlike
// os.RemoveAll, it needs two descriptors however deep the tree is. It follows no link.
func RemoveTree(parent *os.Root, name string) error {
	dir, err := parent.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	w := treeRemover{dir: dir}
	defer func() { w.dir.Close() }()
	if err := w.remove(filepath.Base(name)); err != nil {
		return &fs.PathError{Op: "remove", Path: name, Err: err}
	}
	return nil
}

// ForceRemoveTree is RemoveTree that also empties the caller's read-only directories.
func ForceRemoveTree(dir *os.Root, name string) error {
	if err := RemoveTree(dir, name); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	_ = fs.WalkDir(dir.FS(), name, func(name string, e fs.DirEntry, err error) error { // the removal reports what is left
		if err != nil || !e.IsDir() {
			return nil
		}
		if len(name) >= unix.PathMax {
			return fs.SkipDir
		}
		return dir.Chmod(name, 0o700)
	})
	return RemoveTree(dir, name)
}

// treeRemover has only the directory open that it is in, and returns through "..".
type treeRemover struct {
	dir   *os.File
	steps []treeStep // that led to dir
}

type treeStep struct {
	name        string
	parentInode uint64
	siblings    []string // that have been listed and are still to be removed
}

func (w *treeRemover) remove(top string) error {
	names := []string{top}
	for {
		var err error
		switch {
		case len(names) > 0:
			names, err = w.removeOrEnter(names[0], names[1:])
		case len(w.steps) == 0:
			return nil
		default:
			names, err = w.dir.Readdirnames(64)
			if err == io.EOF {
				names, err = w.leave()
			}
		}
		if err != nil {
			return err
		}
	}
}

// removeOrEnter returns the names to go on with.
func (w *treeRemover) removeOrEnter(name string, siblings []string) ([]string, error) {
	err := unix.Unlinkat(int(w.dir.Fd()), name, 0)
	if err == unix.EISDIR {
		err = unix.Unlinkat(int(w.dir.Fd()), name, unix.AT_REMOVEDIR)
	}
	if err == nil || err == unix.ENOENT {
		return siblings, nil
	}
	if err != unix.ENOTEMPTY {
		return nil, err
	}
	inode, err := w.inode()
	if err != nil {
		return nil, err
	}
	w.steps = append(w.steps, treeStep{name, inode, siblings})
	return nil, w.moveTo(name)
}

// leave removes the directory that has been emptied, and returns its siblings.
func (w *treeRemover) leave() ([]string, error) {
	step := w.steps[len(w.steps)-1]
	w.steps = w.steps[:len(w.steps)-1]
	if err := w.moveTo(".."); err != nil {
		return nil, err
	}
	if inode, err := w.inode(); err != nil {
		return nil, err
	} else if inode != step.parentInode {
		return nil, errors.New("a directory was moved meanwhile")
	}
	return step.siblings, unix.Unlinkat(int(w.dir.Fd()), step.name, unix.AT_REMOVEDIR)
}

func (w *treeRemover) inode() (uint64, error) {
	var st unix.Stat_t
	err := unix.Fstat(int(w.dir.Fd()), &st)
	return st.Ino, err
}

func (w *treeRemover) moveTo(name string) error {
	fd, err := unix.Openat(int(w.dir.Fd()), name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	w.dir.Close()
	w.dir = os.NewFile(uintptr(fd), name)
	return nil
}
