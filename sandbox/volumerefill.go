package sandbox

import (
	"errors"
	"io/fs"
	"syscall"
)

// Empty removes the files that Spec.Volume shows, so that the next command in its sandbox
// can get others. No command may be running.
func (v *Volume) Empty() error {
	if v.layered != nil {
		return errors.New("a volume cannot be changed beneath its layers")
	}
	entries, err := fs.ReadDir(v.root.FS(), ".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := RemoveTree(v.root, entry.Name()); err != nil {
			return err
		}
	}
	return v.top.Chmod(volumeFiles, 0o700)
}

// HandOver gives what the caller has written to Root since Empty to the sandbox's user.
func (v *Volume) HandOver() error {
	info, err := v.top.Lstat(volumeFiles)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return v.handOver(volumeFiles, User{UID: owner.Uid, GID: owner.Gid})
}
