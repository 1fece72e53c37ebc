package loopfs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// A volume on disk is an ext4 file system in a file, which bounds its bytes and
// inodes without any quota support from the host.

const (
	BlockSize = 4096
	// maxFormats and maxFormatBlocks bound the cache of empty file systems to 32 MiB.
	maxFormats      = 8
	maxFormatBlocks = 1024
)

// Format describes an empty file system.
type Format struct {
	Size    int64
	Margin  int64 // the part of Size that adds no inodes
	journal bool
}

// formats holds the non-zero blocks of recent formats by offset. Writing them takes
// a tenth of the time of mkfs.ext4, which would dominate the start of a sandbox.
var formats = struct {
	sync.Mutex
	blocks map[Format]map[int64][]byte
}{blocks: map[Format]map[int64][]byte{}}

// Write formats image, which must read as zeros. Temporary files go into dir.
func (f Format) Write(ctx context.Context, image *os.File, dir string) error {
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
		if len(blocks) <= maxFormatBlocks && f.Size != TrialBytes { // every trial must run mkfs.ext4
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

// Inodes returns how many files and directories a new volume on disk can hold.
// As in mke2fs.conf, they are denser up to 512 MiB.
func Inodes(size int64) int64 { return max(size/16384, min(size/4096, 1<<17)) }

func (f Format) make(ctx context.Context, dir string) (map[int64][]byte, error) {
	image, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := image.Truncate(f.Size); err != nil {
		return nil, err
	}
	features := "^resize_inode"
	if !f.journal {
		features += ",^has_journal"
	}
	// An inode of 128 bytes, the old default for small sizes, has times in whole seconds.
	err = E2fsprogs(ctx, "mkfs.ext4", image, "-qF", "-m0", "-b4096", "-I256", "-N", strconv.FormatInt(Inodes(f.Size-f.Margin), 10),
		"-O", features, "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", PassedImage)
	if err != nil {
		return nil, err
	}
	blocks, block, zeros := map[int64][]byte{}, make([]byte, BlockSize), make([]byte, BlockSize)
	for offset := int64(0); ; offset += BlockSize {
		if offset, err = image.Seek(offset, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) || offset+BlockSize > f.Size {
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

// PassedImage is the path of the image in the arguments of e2fsprogs.
const PassedImage = "/proc/self/fd/3"

// E2fsprogs runs a program of that package, which finds the image at PassedImage.
func E2fsprogs(ctx context.Context, name string, image *os.File, args ...string) error {
	program, _ := exec.LookPath(name)
	cmd := exec.CommandContext(ctx, cmp.Or(program, "/sbin/"+name), args...)
	cmd.ExtraFiles = []*os.File{image}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s from the package e2fsprogs: %w %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

// GrowImage works offline, since resizing a mounted file system needs CAP_SYS_RESOURCE.
func GrowImage(ctx context.Context, image *os.File, size int64) error {
	if info, err := image.Stat(); err != nil || info.Size() >= size {
		return err
	}
	ctx = context.WithoutCancel(ctx) // an interruption could damage the file system
	const repaired = 1               // e2fsck's exit code
	err := E2fsprogs(ctx, "e2fsck", image, "-fp", PassedImage)
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != repaired) {
		return err
	}
	if err := E2fsprogs(ctx, "resize2fs", image, PassedImage, strconv.FormatInt(size/BlockSize, 10)); err != nil {
		return err
	}
	return image.Truncate(size) // resize2fs leaves out a last group that is too small
}

// CreateImage gives the file its name only when it is complete.
func CreateImage(ctx context.Context, file string, size int64) error {
	dir := filepath.Dir(file)
	image, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return err
	}
	defer image.Close()
	if err := cmp.Or(image.Truncate(size), Format{Size: size, journal: true}.Write(ctx, image, dir)); err != nil {
		return err
	}
	if err := unix.Linkat(unix.AT_FDCWD, linux.ProcPath(image), unix.AT_FDCWD, file, unix.AT_SYMLINK_FOLLOW); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create %s: %w", file, err)
	}
	return nil
}

// TrialBytes is about the smallest file system that mkfs.ext4 makes with blocks of 4 KiB.
const TrialBytes = 4 << 20
