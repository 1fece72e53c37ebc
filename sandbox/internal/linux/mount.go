package linux

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// NewMount makes a file system of its own that is mounted nowhere.
func NewMount(kind string, attrs int, options [][2]string) (*os.File, error) {
	fs, err := unix.Fsopen(kind, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("make a %s: %w", kind, err)
	}
	defer unix.Close(fs)
	for _, o := range options {
		if o[1] == "" {
			err = unix.FsconfigSetFlag(fs, o[0])
		} else {
			err = unix.FsconfigSetString(fs, o[0], o[1])
		}
		if err != nil {
			return nil, fmt.Errorf("make a %s with %s=%s: %w", kind, o[0], o[1], err)
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, fmt.Errorf("make a %s: %w", kind, err)
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, attrs)
	if err != nil {
		return nil, fmt.Errorf("mount a %s: %w", kind, err)
	}
	return os.NewFile(uintptr(fd), kind), nil
}

// CloneMount returns a detached mount of dir, ID-mapped unless mapping is -1.
func CloneMount(dir string, flags uint64, mapping int) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return nil, fmt.Errorf("clone a mount of %s: %w", dir, err)
	}
	attr := unix.MountAttr{Attr_set: flags | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if mapping >= 0 {
		attr.Attr_set, attr.Userns_fd = attr.Attr_set|unix.MOUNT_ATTR_IDMAP, uint64(mapping)
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		unix.Close(fd)
		if mapping >= 0 && errors.Is(err, unix.EINVAL) {
			err = fmt.Errorf("%w: use ext4, xfs or btrfs", ErrCannotMap)
		}
		return nil, fmt.Errorf("mount %s: %w", dir, err)
	}
	return os.NewFile(uintptr(fd), dir), nil
}

// ErrCannotMap is wrapped by the error of an ID-mapped mount on a file system that has none.
var ErrCannotMap = errors.New("its file system cannot map owners")

// RemountReadOnly changes the file system itself, and so all of its mounts.
func RemountReadOnly(dir *os.File) error {
	fs, err := unix.Fspick(int(dir.Fd()), "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(fs)
	return errors.Join(unix.FsconfigSetFlag(fs, "ro"), unix.FsconfigReconfigure(fs))
}

// ReadOnlyAttrs are the attributes of a read-only mount, for mount_setattr(2) and fsmount(2).
const ReadOnlyAttrs = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV

// NoSuidNoDev are the least flags for mount(2).
const NoSuidNoDev = unix.MS_NOSUID | unix.MS_NODEV
