//go:build unix

package blob

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// identify returns what a file's names have in common, and the space that it takes.
func identify(info fs.FileInfo) (id fileID, allocated int64) {
	st := info.Sys().(*syscall.Stat_t)
	if st.Nlink > 1 {
		id = fileID{uint64(st.Dev), st.Ino}
	}
	return id, st.Blocks * 512
}

// fileVersion returns a text that changes with a file's content, or "". It includes the
// inode's change time, which unlike the modification time no program can set.
func fileVersion(f *os.File) (version string, changedAt time.Time) {
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Ctim.Sec <= 0 {
		return "", time.Time{}
	}
	changedAt = time.Unix(0, max(st.Ctim.Nano(), st.Mtim.Nano()))
	return fmt.Sprintln(st.Dev, st.Ino, st.Size, st.Mtim.Nano(), st.Ctim.Nano()), changedAt
}
