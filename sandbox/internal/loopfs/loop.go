package loopfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// MountImage mounts the file system in image. Its loop device goes with its last mount.
func MountImage(image *os.File, options ...[2]string) (*os.File, error) {
	loop, err := attachLoop(image)
	if err != nil {
		return nil, fmt.Errorf("attach a loop device (a container needs --privileged, or access to the devices \"b 7:*\" and \"c 10:237\"): %w", err)
	}
	defer loop.Close()
	return mountLoop(loop, options...)
}

func mountLoop(loop *os.File, options ...[2]string) (*os.File, error) {
	// The inode tables read as zeros already.
	options = append(options, [2]string{"source", loop.Name()}, [2]string{"noinit_itable"})
	mount, err := linux.NewMount("ext4", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, options)
	if errors.Is(err, unix.EINVAL) { // a bad superblock
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return mount, AsDamage(err)
}

// loopFlags avoids caching a volume twice, except on Btrfs. That computes a checksum
// before a direct write, and ext4 may change the page meanwhile.
func loopFlags(hostType int64) uint32 {
	if uint32(hostType) == unix.BTRFS_SUPER_MAGIC {
		return unix.LO_FLAGS_AUTOCLEAR
	}
	return unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
}

func attachLoop(image *os.File) (*os.File, error) {
	control, err := openDevice("loop-control", unix.S_IFCHR, "/sys/class/misc")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	var host unix.Statfs_t
	if err := unix.Fstatfs(int(image.Fd()), &host); err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Size: BlockSize, Info: unix.LoopInfo64{Flags: loopFlags(host.Type)}}
	for range 1000 { // others may take a free device first
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := openDevice("loop"+strconv.Itoa(n), unix.S_IFBLK, "/sys/block")
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if !errors.Is(err, unix.EBUSY) {
			return nil, err
		}
	}
	return nil, unix.EBUSY
}

// openDevice opens a file in /dev, and creates it if it is missing: a container's
// /dev does not get the devices that the kernel adds after its start.
func openDevice(name string, kind uint32, sysDir string) (*os.File, error) {
	f, err := os.OpenFile("/dev/"+name, os.O_RDWR, 0)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	var major, minor uint32
	number, _ := os.ReadFile(sysDir + "/" + name + "/dev")
	if _, unknown := fmt.Sscanf(string(number), "%d:%d", &major, &minor); unknown != nil {
		return nil, err
	}
	if err := unix.Mknod("/dev/"+name, kind|0o600, int(unix.Mkdev(major, minor))); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("create /dev/%s: %w", name, err)
	}
	return os.OpenFile("/dev/"+name, os.O_RDWR, 0)
}

// LockImage prevents a second mount, which would corrupt the file system. The loop
// device keeps the open file, and so the lock, until the last mount is gone.
func LockImage(ctx context.Context, image *os.File) error {
	const timeout = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := unix.Flock(int(image.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		if !linux.Sleep(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// ErrDamaged is wrapped by errors that mean that a volume's file system is corrupt.
var ErrDamaged = errors.New("the volume is damaged")

// AsDamage marks the errors with which ext4 reports corruption.
func AsDamage(err error) error {
	if errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}
