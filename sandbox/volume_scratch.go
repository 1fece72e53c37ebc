package sandbox

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/space"
)

// maxSpareInodes is as many files as /tmp holds at most.
const maxSpareInodes = 256 << 10

// openScratch makes the folder as a detached mount, which an init attaches as
// it does a grant. A tmpfs is what bounds bytes and inodes everywhere: quotas
// of disks need file systems made for them.
func openScratch(s *Scratch, user User) (*os.File, error) {
	uid, gid := user.ids()
	size, inodes := s.Bytes, s.Inodes
	if s.MaxBytes > 0 {
		size = max(size, s.MaxBytes)
		inodes += min(s.MaxBytes/4096, maxSpareInodes) + 1
	}
	return linux.NewMount("tmpfs", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{
		{"size", strconv.FormatInt(size, 10)}, {"nr_inodes", strconv.FormatInt(inodes, 10)},
		{"mode", "0700"}, {"uid", strconv.Itoa(uid)}, {"gid", strconv.Itoa(gid)},
	})
}

// exceededBy reports whether the directory that was made with these bounds is full. s may be nil.
func (s *Scratch) exceededBy(dir *os.File) bool {
	if s == nil {
		return false
	}
	now := space.OfFile(dir)
	exceeded := now.UsedBytes > s.Bytes+int64(os.Getpagesize())-1 || now.Files > s.Inodes // tmpfs rounds its size up
	return now.Full || s.MaxBytes > 0 && exceeded
}
