package sandbox

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// minScratch is the least size of a scratch folder: a few pages of files.
const minScratch = 16 << 10

func (s Spec) validScratch() error {
	if s.Scratch == nil {
		return nil
	}
	if err := validTarget("Scratch.Target", s.Scratch.Target, s.Mounts); err != nil {
		return err
	}
	if b := s.Scratch.Bytes; b < minScratch || b > maxLimit {
		return invalid("Scratch.Bytes", "%d, want %d to %d", b, minScratch, int64(maxLimit))
	}
	// One inode is the folder's own.
	if n := s.Scratch.Inodes; n < 2 || n > maxLimit {
		return invalid("Scratch.Inodes", "%d, want 2 or more", n)
	}
	return nil
}

// openScratch makes the folder as a detached mount, which an init attaches as
// it does a grant. A tmpfs is what bounds bytes and inodes everywhere: quotas
// of disks need file systems made for them.
func openScratch(s *Scratch, user User) (*os.File, error) {
	uid, gid := user.ids()
	return linux.NewMount("tmpfs", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{
		{"size", strconv.FormatInt(s.Bytes, 10)}, {"nr_inodes", strconv.FormatInt(s.Inodes, 10)},
		{"mode", "0700"}, {"uid", strconv.Itoa(uid)}, {"gid", strconv.Itoa(gid)},
	})
}

// full says whether nothing more fits into the file system behind f.
func full(f *os.File) bool {
	var st unix.Statfs_t
	if f == nil || unix.Fstatfs(int(f.Fd()), &st) != nil {
		return false
	}
	return st.Bavail == 0 || st.Ffree == 0
}
