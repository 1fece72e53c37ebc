package loopfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// The ioctls of linux/fs.h.
const (
	IoctlFreeze = 0xC0045877
	IoctlThaw   = 0xC0045878
)

// BackingName returns the last element of the path of a loop device's file, or ".".
func BackingName(device string) string {
	file := strings.TrimSpace(linux.ReadText("/sys/block/" + device + "/loop/backing_file"))
	return filepath.Base(strings.TrimSuffix(file, " (deleted)"))
}

// OpenLoopOf opens a device if it is a loop device for this file, and otherwise returns nil.
func OpenLoopOf(device string, image fs.FileInfo) *os.File {
	// The name stands in for the file's device number, which Btrfs reports inconsistently.
	if image == nil || BackingName(device) != image.Name() {
		return nil
	}
	loop, err := openDevice(device, unix.S_IFBLK, "/sys/block")
	if err != nil {
		return nil
	}
	status, err := unix.IoctlLoopGetStatus64(int(loop.Fd()))
	if err != nil || status.Inode != image.Sys().(*syscall.Stat_t).Ino {
		loop.Close()
		return nil
	}
	return loop
}

// ThawLoop closes the device.
func ThawLoop(loop *os.File) error {
	defer loop.Close()
	mount, err := mountLoop(loop) // a second mount of the same file system
	if err != nil {
		return err
	}
	defer mount.Close()
	dir, err := os.Open(linux.ProcPath(mount))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.IoctlSetInt(int(dir.Fd()), IoctlThaw, 0); err != unix.EINVAL { // it was not frozen
		return err
	}
	return nil
}
