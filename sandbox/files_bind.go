package sandbox

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// This file mounts a file of a running sandbox over another. It takes only descriptors,
// because it acts as root, and the sandbox can change any path meanwhile.

// inMounts calls use as root, in the sandbox's mount namespace. The working directory is this
// process's /proc/self/fd, for the calls that need a path.
func (f *Files) inMounts(use func() error) error {
	return linux.AwaitThread(func() error {
		descriptors, err := os.Open("/proc/self/fd")
		if err != nil {
			return err
		}
		defer descriptors.Close()
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if f.native != nil {
			if err := f.native.enterMounts(); err != nil {
				return err
			}
		}
		if err := unix.Fchdir(int(descriptors.Fd())); err != nil {
			return os.NewSyscallError("fchdir", err)
		}
		return use()
	})
}

// bind returns the descriptor of the new mount, which the caller must close.
func (f *Files) bind(source, target *os.File) (int, error) {
	var mount int
	err := f.inMounts(func() (err error) {
		mount, err = unix.OpenTree(int(source.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
		if err != nil {
			return os.NewSyscallError("open_tree", err)
		}
		err = unix.MoveMount(mount, "", int(target.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
		if err != nil {
			unix.Close(mount)
		}
		return os.NewSyscallError("move_mount", err)
	})
	return mount, err
}

// makeReadOnly does without mount_setattr, which gVisor lacks.
func (f *Files) makeReadOnly(mount int) error {
	return f.inMounts(func() error {
		return os.NewSyscallError("mount", unix.Mount("", strconv.Itoa(mount), "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|linux.NoSuidNoDev, ""))
	})
}

func (f *Files) unmount(mount int) error {
	return f.inMounts(func() error {
		return os.NewSyscallError("umount", unix.Unmount(strconv.Itoa(mount), unix.MNT_DETACH))
	})
}
