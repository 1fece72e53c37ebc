package sandbox

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Volume is a writable file system of a fixed size for one sandbox. The caller can
// fill it before Start and read it after Wait. It has no name on the host, so
// nothing is left of it if the process dies.
type Volume struct {
	target string
	mount  *os.File
	root   *os.Root
	onDisk bool
}

// NewMemoryVolume creates a volume in memory, to be mounted at target. What the
// caller writes to it is charged to the caller, not to the sandbox.
func NewMemoryVolume(target string, size int64) (*Volume, error) {
	size = max(size, minScratch) // tmpfs takes 0 as no limit
	mount, err := openScratch(&Scratch{Bytes: size, Inodes: max(size/4096, 64)}, 0)
	if err != nil {
		return nil, err
	}
	return newVolume(target, mount, false)
}

func newVolume(target string, mount *os.File, onDisk bool) (*Volume, error) {
	root, err := os.OpenRoot("/proc/self/fd/" + strconv.Itoa(int(mount.Fd())))
	if err != nil {
		mount.Close()
		return nil, err
	}
	if onDisk {
		_ = root.Remove("lost+found") // harmless if it stays
	}
	return &Volume{target, mount, root, onDisk}, nil
}

// NewDiskVolume creates a volume in space that it reserves in the directory dir.
// It needs loop devices and mkfs.ext4, but no quota support from the host.
func NewDiskVolume(ctx context.Context, target, dir string, size int64) (*Volume, error) {
	image, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	err = unix.Fallocate(int(image.Fd()), 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = image.Truncate(size)
	}
	if err != nil {
		return nil, fmt.Errorf("reserve %d MiB: %w", size>>20, err)
	}
	inodes := max(size/16384, min(size/4096, 1<<17)) // as mke2fs.conf has it: denser up to 512 MiB
	program, _ := exec.LookPath("mkfs.ext4")
	mkfs := exec.CommandContext(ctx, cmp.Or(program, "/sbin/mkfs.ext4"), "-qF", "-m0", "-b4096", "-N", strconv.FormatInt(inodes, 10),
		"-O", "^has_journal,^resize_inode", "-E", "nodiscard,lazy_itable_init=1", "/proc/self/fd/3")
	mkfs.ExtraFiles = []*os.File{image}
	if out, err := mkfs.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("run mkfs.ext4 from the package e2fsprogs: %w %s", err, bytes.TrimSpace(out))
	}
	loop, err := attachLoop(image)
	if err != nil {
		return nil, fmt.Errorf("attach a loop device: %w", err)
	}
	defer loop.Close()
	mount, err := newMount("ext4", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{{"source", loop.Name()}})
	if err != nil {
		return nil, err
	}
	return newVolume(target, mount, true)
}

// attachLoop returns a loop device that detaches itself after its last use.
func attachLoop(image *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Size: 4096, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	for range 1000 { // others may take a free device first
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile("/dev/loop"+strconv.Itoa(n), os.O_RDWR, 0)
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

// Root gives access to the volume's files until Close.
func (v *Volume) Root() *os.Root { return v.root }

// Used returns the bytes in use, and whether the volume is practically full.
func (v *Volume) Used() (n int64, full bool) {
	var st unix.Statfs_t
	if unix.Fstatfs(int(v.mount.Fd()), &st) != nil {
		return 0, false
	}
	// ext4 refuses a write that does not fit whole, so some blocks stay free.
	return int64(st.Blocks-st.Bfree) * st.Bsize, st.Bavail <= min(512, st.Blocks/8) || st.Ffree == 0
}

// Close discards the volume.
func (v *Volume) Close() error {
	if v.onDisk {
		// Unmounting would first write out the cached data of files that still exist.
		budget := 10_000
		_ = fs.WalkDir(v.root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
			if budget--; err != nil || budget < 0 || strings.Count(name, "/") > maxDepth {
				return fs.SkipAll
			}
			if d.IsDir() {
				return nil
			}
			return v.root.Remove(name)
		})
	}
	return errors.Join(v.root.Close(), v.mount.Close())
}

// handOver gives the files to the sandbox's user and returns the mount to attach.
func (v *Volume) handOver(user int) (*os.File, error) {
	err := fs.WalkDir(v.root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		return cmp.Or(err, v.root.Lchown(name, user, user))
	})
	if err != nil {
		return nil, fmt.Errorf("give %s to the task's user: %w", v.target, err)
	}
	return duplicateFile(v.mount)
}

func duplicateFile(f *os.File) (*os.File, error) {
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}

func (s Spec) validVolume() error {
	if s.Volume == nil {
		return nil
	}
	if x := s.Scratch; x != nil && (within(x.Target, s.Volume.target) || within(s.Volume.target, x.Target)) {
		return invalid("Scratch.Target", "%s and the volume at %s overlap", x.Target, s.Volume.target)
	}
	return validTarget("Volume", s.Volume.target, s.Mounts)
}
