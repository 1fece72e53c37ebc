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

// secondLinkName is beside the table, which keeps its own name for commands that copy a resolved path.
const secondLinkName = "keys"

const copiedLinkWarning = "the command listed or copied " + keyTableName + " as a link: if a copy needs that table, use tar -h, cp -L or rsync -L"

// watchLink adds the second link, and marks both as unused.
func (t *keyTable) watchLink(root *os.Root) error {
	if err := t.dir.Symlink(keyTableName, secondLinkName); err != nil {
		return err
	}
	return errors.Join(markLinkUnused(root, keyTableName), markLinkUnused(t.dir, secondLinkName))
}

// warnOfCopiedLink must precede the node's own use of the links. It misses a command that also followed them.
func (t *keyTable) warnOfCopiedLink(root *os.Root) string {
	if linkWasUsed(root, keyTableName) && !linkWasUsed(t.dir, secondLinkName) {
		return copiedLinkWarning
	}
	return ""
}

func markLinkUnused(root *os.Root, name string) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	times := []unix.Timespec{{}, {Nsec: unix.UTIME_OMIT}}
	return unix.UtimesNanoAt(int(dir.Fd()), name, times, unix.AT_SYMLINK_NOFOLLOW)
}

func linkWasUsed(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	if err != nil || info.Mode().Type() != os.ModeSymlink {
		return false
	}
	return info.Sys().(*syscall.Stat_t).Atim.Sec != 0
}
