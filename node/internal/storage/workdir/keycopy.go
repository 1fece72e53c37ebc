package workdir

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file notices a command that copies the link to the key table to where nobody can repair it,
// such as stdout or a mount. The link leads to the table through a second link. Following it sets the
// access times of both, whereas tar, cp -r and rsync set only that of the first.

// keyTableFile is the table itself, beside the second link.
const keyTableFile = "keys"

const copiedLinkWarning = "the command listed or copied " + keyTableName + " as a link: if a copy needs that table, use tar -h, cp -L or rsync -L"

// watchLink adds the second link, and marks both as unused.
func (t *keyTable) watchLink(root *os.Root) error {
	if err := t.dir.Rename(keyTableName, keyTableFile); err != nil {
		return err
	}
	if err := t.dir.Symlink(keyTableFile, keyTableName); err != nil {
		return err
	}
	return errors.Join(markLinkUnused(root), markLinkUnused(t.dir))
}

// warnOfCopiedLink must precede the node's own use of the links. It misses a command that also followed them.
func (t *keyTable) warnOfCopiedLink(root *os.Root) string {
	if linkWasUsed(root) && !linkWasUsed(t.dir) {
		return copiedLinkWarning
	}
	return ""
}

func markLinkUnused(root *os.Root) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	times := []unix.Timespec{{}, {Nsec: unix.UTIME_OMIT}}
	return unix.UtimesNanoAt(int(dir.Fd()), keyTableName, times, unix.AT_SYMLINK_NOFOLLOW)
}

func linkWasUsed(root *os.Root) bool {
	info, err := root.Lstat(keyTableName)
	if err != nil || info.Mode().Type() != os.ModeSymlink {
		return false
	}
	return info.Sys().(*syscall.Stat_t).Atim.Sec != 0
}
