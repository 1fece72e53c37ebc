package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Empty removes the files that Spec.Volume shows, so that the next command in its sandbox
// can get others. No command may be running.
func (v *Volume) Empty() error {
	if v.layered != nil {
		return errors.New("a volume cannot be changed beneath its layers")
	}
	if v.annex != nil {
		if err := emptyDir(v.annex, 0o755); err != nil {
			return err
		}
	}
	return emptyDir(v.root, 0o700)
}

func emptyDir(dir *os.Root, mode fs.FileMode) error {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := RemoveTree(dir, entry.Name()); err != nil {
			return err
		}
	}
	return dir.Chmod(".", mode)
}

// HandOver gives what the caller has written to Root since Empty to the sandbox's user.
func (v *Volume) HandOver() error {
	info, err := v.top.Lstat(volumeFiles)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	user := User{UID: owner.Uid, GID: owner.Gid}
	if v.annex != nil {
		if err := v.handOver(volumeAnnex, user); err != nil {
			return err
		}
	}
	return v.handOver(volumeFiles, user)
}
