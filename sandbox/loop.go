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
	"sync"

	"golang.org/x/sys/unix"
)

// A volume on disk is an ext4 file system in a file, which bounds its bytes and
// inodes without any quota support from the host.

const (
	blockSize = 4096
	// maxFormats and maxFormatBlocks bound the cache of empty file systems to 32 MiB.
	maxFormats      = 8
	maxFormatBlocks = 1024
)

// format describes an empty file system.
type format struct {
	size    int64
	journal bool
}

// formats holds the non-zero blocks of recent formats by offset. Writing them takes
// a tenth of the time of mkfs.ext4, which would dominate the start of a sandbox.
var formats = struct {
	sync.Mutex
	blocks map[format]map[int64][]byte
}{blocks: map[format]map[int64][]byte{}}

// writeTo formats image, which must read as zeros. Temporary files go into dir.
func (f format) writeTo(ctx context.Context, image *os.File, dir string) error {
	formats.Lock()
	blocks := formats.blocks[f]
	formats.Unlock()
	if blocks == nil {
		var err error
		if blocks, err = f.make(ctx, dir); err != nil {
			return err
		}
		formats.Lock()
		if len(formats.blocks) >= maxFormats {
			clear(formats.blocks)
		}
		if len(blocks) <= maxFormatBlocks && f.size != trialBytes { // every trial must run mkfs.ext4
			formats.blocks[f] = blocks
		}
		formats.Unlock()
	}
	for offset, block := range blocks {
		if _, err := image.WriteAt(block, offset); err != nil {
			return err
		}
	}
	return nil
}

// VolumeInodes returns how many files and directories a new volume on disk can hold.
// As in mke2fs.conf, they are denser up to 512 MiB.
func VolumeInodes(size int64) int64 { return max(size/16384, min(size/4096, 1<<17)) }

func (f format) make(ctx context.Context, dir string) (map[int64][]byte, error) {
	image, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := image.Truncate(f.size); err != nil {
		return nil, err
	}
	features := "^resize_inode"
	if !f.journal {
		features += ",^has_journal"
	}
	// An inode of 128 bytes, the old default for small sizes, has times in whole seconds.
	err = e2fsprogs(ctx, "mkfs.ext4", image, "-qF", "-m0", "-b4096", "-I256", "-N", strconv.FormatInt(VolumeInodes(f.size), 10),
		"-O", features, "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", passedImage)
	if err != nil {
		return nil, err
	}
	blocks, block, zeros := map[int64][]byte{}, make([]byte, blockSize), make([]byte, blockSize)
	for offset := int64(0); ; offset += blockSize {
		if offset, err = image.Seek(offset, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) || offset+blockSize > f.size {
			return blocks, nil
		} else if err != nil {
			return nil, err
		}
		if _, err := image.ReadAt(block, offset); err != nil {
			return nil, err
		}
		if !bytes.Equal(block, zeros) {
			blocks[offset] = bytes.Clone(block)
		}
	}
}

// passedImage is the path of the image in the arguments of e2fsprogs.
const passedImage = "/proc/self/fd/3"

func e2fsprogs(ctx context.Context, name string, image *os.File, args ...string) error {
	program, _ := exec.LookPath(name)
	cmd := exec.CommandContext(ctx, cmp.Or(program, "/sbin/"+name), args...)
	cmd.ExtraFiles = []*os.File{image}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s from the package e2fsprogs: %w %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

// growImage works offline, since resizing a mounted file system needs CAP_SYS_RESOURCE.
func growImage(ctx context.Context, image *os.File, size int64) error {
	if info, err := image.Stat(); err != nil || info.Size() >= size {
		return err
	}
	ctx = context.WithoutCancel(ctx) // an interruption could damage the file system
	const repaired = 1               // e2fsck's exit code
	err := e2fsprogs(ctx, "e2fsck", image, "-fp", passedImage)
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != repaired) {
		return err
	}
	if err := e2fsprogs(ctx, "resize2fs", image, passedImage, strconv.FormatInt(size/blockSize, 10)); err != nil {
		return err
	}
	return image.Truncate(size) // resize2fs leaves out a last group that is too small
}

// mountImage mounts the file system in image. Its loop device goes with its last mount.
func mountImage(image *os.File, options ...[2]string) (*os.File, error) {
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
	mount, err := newMount("ext4", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, options)
	if errors.Is(err, unix.EINVAL) { // a bad superblock
		return nil, fmt.Errorf("%w: %w", ErrDamagedVolume, err)
	}
	return mount, asDamage(err)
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
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Size: blockSize, Info: unix.LoopInfo64{Flags: loopFlags(host.Type)}}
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
