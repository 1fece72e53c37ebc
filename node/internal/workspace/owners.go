package workspace

import (
	"io/fs"
	"os"
	"syscall"
	"time"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// hasUsers reports whether a workspace's files have owners of their own.
func hasUsers(spec *fsm.Spec) bool { return spec.Runtime != "" }

// giveFiles gives a user the files in a directory that have changed since a time. No sandbox may use it.
func giveFiles(dir *os.Root, user sandbox.User, since time.Time) error {
	return fs.WalkDir(dir.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil || time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()).Before(since) {
			return err
		}
		return dir.Lchown(name, int(user.UID), int(user.GID))
	})
}
