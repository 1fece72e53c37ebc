package sandbox

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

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
