package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
	"holdfast/sandbox/internal/space"
)

// Volume is a writable file system of a fixed size for one sandbox at a time. The
// caller can fill it before Start and read it after Wait. It is mounted nowhere on
// the host. Unless it is from OpenVolume, nothing is left of it if the process dies.
//
// It holds the directory that Spec.Volume shows, the upper layer of Spec.Overlay,
// and, if it is on disk, the sandbox's /tmp.
type Volume struct {
	target string
	mount  *os.File // detached; see stage.attachVolume
	dir    *os.File // its top directory

	top, root, upper, merged, layered, annex *os.Root

	onDisk, persistent bool
	image              fs.FileInfo // of its file, if it is persistent
	empty              Space       // of a new volume in memory
	margin             space.Margin
}

// volumeFilesMode is that of the directory that Spec.Volume shows.
const volumeFilesMode = 0o700

// The directories of a volume.
const (
	volumeFiles   = "files"
	volumeUpper   = "upper"
	volumeWorkDir = "overlay" // for overlayfs itself
	volumeTmp     = "tmp"
)

// NewMemoryVolume creates a volume in memory, to be mounted at target. What the
// caller writes to it is charged to the caller, not to the sandbox.
func NewMemoryVolume(target string, size int64) (*Volume, error) {
	size = max(size, minScratch) // tmpfs takes 0 as no limit
	const ownInodes = 3
	mount, err := openScratch(&Scratch{Bytes: size, Inodes: max(size/4096, 64) + ownInodes}, User{})
	if err != nil {
		return nil, err
	}
	v, err := (&Volume{target: target, mount: mount}).open()
	if err == nil {
		v.empty = v.Space()
	}
	return v, err
}

// NewDiskVolume creates a volume in space that it reserves in the directory dir.
// It needs loop devices and mkfs.ext4, but no quota support from the host.
func NewDiskVolume(ctx context.Context, target, dir string, size int64) (*Volume, error) {
	return NewDiskVolumeWithMargin(ctx, target, dir, size, 0)
}

// DiskMarginBytes take a program many time slices to write.
const DiskMarginBytes = 32 << 20

// NewDiskVolumeWithMargin also reserves a margin for WatchSpace, usually of DiskMarginBytes.
func NewDiskVolumeWithMargin(ctx context.Context, target, dir string, size, marginBytes int64) (*Volume, error) {
	size += marginBytes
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
	if err := (loopfs.Format{Size: size, Margin: marginBytes}).Write(ctx, image, dir); err != nil {
		return nil, err
	}
	mount, err := loopfs.MountImage(image)
	if err != nil {
		return nil, err
	}
	v, err := (&Volume{target: target, mount: mount, onDisk: true}).open()
	if err != nil || marginBytes == 0 {
		return v, err
	}
	if err := v.margin.Take(v.dir, marginBytes); err != nil {
		return nil, errors.Join(fmt.Errorf("reserve the volume's margin: %w", err), v.release())
	}
	return v, nil
}

// OpenVolume opens the volume in file, for an Overlay, and creates it if there is none.
// The file is sparse and has a journal: its content survives Close and crashes.
// A smaller volume grows to size, and a larger one stays as it is. While the file
// is still mounted, for example by a sandbox that is dying, OpenVolume waits.
func OpenVolume(ctx context.Context, file string, size int64) (*Volume, error) {
	size -= size % loopfs.BlockSize
	image, err := os.OpenFile(file, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		if err = loopfs.CreateImage(ctx, file, size); err == nil {
			image, err = os.OpenFile(file, os.O_RDWR, 0)
		}
	}
	if err != nil {
		return nil, err
	}
	defer image.Close()
	info, err := image.Stat()
	if err != nil {
		return nil, err
	}
	if err := loopfs.LockImage(ctx, image); err != nil {
		return nil, fmt.Errorf("%s is still in use: %w", file, err)
	}
	if err := loopfs.GrowImage(ctx, image, size); err != nil {
		return nil, fmt.Errorf("grow the volume to %d MiB: %w", size>>20, err)
	}
	mount, err := loopfs.MountImage(image, [2]string{"discard"}) // deleted files give their space back to the host
	if err != nil {
		return nil, err
	}
	v, err := (&Volume{mount: mount, onDisk: true, persistent: true, image: info}).open()
	return v, loopfs.AsDamage(err)
}

func (v *Volume) open() (_ *Volume, err error) {
	defer func() {
		if err != nil {
			v.release()
		}
	}()
	if v.top, err = os.OpenRoot(linux.ProcPath(v.mount)); err != nil {
		return nil, err
	}
	if v.dir, err = v.top.Open("."); err != nil {
		return nil, err
	}
	for name, mode := range map[string]fs.FileMode{volumeFiles: volumeFilesMode, volumeUpper: 0o755, volumeWorkDir: 0o700} {
		if err = v.top.Mkdir(name, mode); err == nil {
			err = v.top.Chmod(name, mode) // whatever the umask
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	if v.root, err = v.top.OpenRoot(volumeFiles); err != nil {
		return nil, err
	}
	if v.upper, err = v.top.OpenRoot(volumeUpper); err != nil {
		return nil, err
	}
	return v, nil
}

// Root gives access to the files that Spec.Volume shows, until Close.
func (v *Volume) Root() *os.Root { return v.root }

// Upper gives access to the upper layer of an Overlay, until Close. It may be read
// at any time, and written before Start. Its files belong to user and group 0.
func (v *Volume) Upper() *os.Root { return v.upper }

// Merged gives read access to all layers of an Overlay together, from Start until
// Close. It is nil before.
func (v *Volume) Merged() *os.Root { return v.merged }

// Sync writes what the volume holds to its disk.
func (v *Volume) Sync() error { return unix.Syncfs(int(v.dir.Fd())) }

// Used returns the bytes in use, and whether the volume is practically full.
func (v *Volume) Used() (n int64, full bool) {
	now := v.Space()
	return now.UsedBytes, now.Full
}

// Space may be called after Close.
func (v *Volume) Space() Space { return v.margin.Space(v.dir) }

// WatchSpace starts a gauge, which the caller must stop. It opens the volume's margin.
func (v *Volume) WatchSpace() *SpaceGauge { return space.Watch(v.margin.Open(v.dir)) }

// Resize changes how many bytes a volume in memory holds, also while a sandbox uses it.
func (v *Volume) Resize(size int64) error {
	fs, err := unix.Fspick(int(v.dir.Fd()), "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC)
	if err != nil {
		return fmt.Errorf("resize a volume: %w", err)
	}
	defer unix.Close(fs)
	err = unix.FsconfigSetString(fs, "size", fmt.Sprint(max(size, minScratch)))
	if err == nil {
		err = unix.FsconfigReconfigure(fs)
	}
	if err != nil {
		return fmt.Errorf("resize a volume to %d MiB: %w", size>>20, err)
	}
	return nil
}

// Close discards the volume, unless it is from OpenVolume.
func (v *Volume) Close() error {
	if v.onDisk && !v.persistent {
		// Unmounting would first write out the cached data of files that still exist.
		budget := 10_000
		_ = fs.WalkDir(anyNameFS{v.top}, ".", func(name string, d fs.DirEntry, err error) error {
			if budget--; err != nil || budget < 0 || strings.Count(name, "/") > maxDepth {
				return fs.SkipAll
			}
			if d.IsDir() {
				return nil
			}
			return v.top.Remove(name)
		})
	}
	return v.release()
}

func (v *Volume) release() (err error) {
	for _, root := range []*os.Root{v.annex, v.layered, v.merged, v.upper, v.root, v.top} {
		if root != nil {
			err = errors.Join(err, root.Close())
		}
	}
	v.margin.Close()
	linux.CloseFiles([]*os.File{v.dir, v.mount})
	return err
}

// handOver gives one of the volume's directories and its content to a user.
func (v *Volume) handOver(dir string, user User) error {
	err := fs.WalkDir(anyNameFS{v.top}, dir, func(name string, _ fs.DirEntry, err error) error {
		return cmp.Or(err, v.top.Lchown(name, int(user.UID), int(user.GID)))
	})
	if err != nil {
		return fmt.Errorf("give the volume's files to the task's user: %w", err)
	}
	return nil
}

// anyNameFS is Root.FS for a tree whose names need not be UTF-8, which that refuses.
type anyNameFS struct{ *os.Root }

func (f anyNameFS) Open(name string) (fs.File, error) { return f.Root.Open(name) }

// Fill takes all but leave bytes of the free space of a volume on disk, until the
// returned file is closed, which must precede Close. That takes next to nothing of the
// host's disk, and a crash undoes it. Files can still be read and deleted.
func (v *Volume) Fill(leave int64) (*os.File, error) {
	filler, err := os.OpenFile(linux.ProcPath(v.dir), os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("fill the volume: %w", err)
	}
	var st unix.Statfs_t
	err = unix.Fstatfs(int(filler.Fd()), &st)
	if free := int64(st.Bavail) * st.Bsize; err == nil && free > leave {
		err = unix.Fallocate(int(filler.Fd()), 0, 0, free-leave)
	}
	if err != nil && !errors.Is(err, unix.ENOSPC) { // then it is full
		filler.Close()
		return nil, fmt.Errorf("fill the volume: %w", err)
	}
	return filler, nil
}

// Empty removes the files that Spec.Volume shows, so that the next command in its sandbox
// can get others. No command may be running.
func (v *Volume) Empty() error {
	if v.layered != nil {
		return errors.New("a volume cannot be changed beneath its layers")
	}
	if v.annex != nil {
		if err := emptyDir(v.annex, 0o755); err != nil {
			return err
		}
	}
	return emptyDir(v.root, volumeFilesMode)
}

func emptyDir(dir *os.Root, mode fs.FileMode) error {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := RemoveTree(dir, entry.Name()); err != nil {
			return err
		}
	}
	return dir.Chmod(".", mode)
}

// HandOver gives what the caller has written to Root since Empty to the sandbox's user.
func (v *Volume) HandOver() error {
	info, err := v.top.Lstat(volumeFiles)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	user := User{UID: owner.Uid, GID: owner.Gid}
	if v.annex != nil {
		if err := v.handOver(volumeAnnex, user); err != nil {
			return err
		}
	}
	return v.handOver(volumeFiles, user)
}

// ErrDamagedVolume is wrapped by errors that mean that a volume's file system is corrupt.
var ErrDamagedVolume = loopfs.ErrDamaged

// CheckVolume checks the file system of a volume that is not open, and repairs nothing.
// It cannot see damage to the content of files.
func CheckVolume(ctx context.Context, file string) error {
	image, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	if err := loopfs.LockImage(ctx, image); err != nil {
		return fmt.Errorf("%s is still in use: %w", file, err)
	}
	check := func() error { return loopfs.E2fsprogs(ctx, "e2fsck", image, "-fn", loopfs.PassedImage) }
	err = check()
	if err != nil && ctx.Err() == nil {
		// A volume that was not unmounted is consistent only once its journal has been replayed.
		if mount, mountErr := loopfs.MountImage(image); mountErr == nil {
			mount.Close()
			err = check()
		}
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return fmt.Errorf("%w: e2fsck ended with status %d", ErrDamagedVolume, exit.ExitCode())
	}
	return err
}

// AnnexDir is where a sandbox sees the annex of its Spec.Volume.
const AnnexDir = "/.holdfast-annex"

const volumeAnnex = "annex"

// Annex returns a second directory of the volume, for files that must not be found below its
// target. A sandbox has it at AnnexDir only if the first call precedes its start. It is open until Close.
func (v *Volume) Annex() (*os.Root, error) {
	if v.annex != nil {
		return v.annex, nil
	}
	if err := cmp.Or(v.top.Mkdir(volumeAnnex, 0o755), v.top.Chmod(volumeAnnex, 0o755)); err != nil {
		return nil, err
	}
	var err error
	v.annex, err = v.top.OpenRoot(volumeAnnex)
	return v.annex, err
}

// Files gives read access to what the sandbox sees of the volume, with Spec.VolumeLayers,
// from Start until Close.
func (v *Volume) Files() *os.Root { return cmp.Or(v.layered, v.root) }

// LayersWork reports whether Runtime.TryVolumes has seen a sandbox write over a layer.
func LayersWork() bool { return overlayWorked.Load() }

// VolumeInodes returns how many files and directories a new volume on disk can hold.
// As in mke2fs.conf, they are denser up to 512 MiB.
func VolumeInodes(size int64) int64 { return loopfs.Inodes(size) }

// RemoveTree removes a name in a directory with all that is below it. Unlike
// os.RemoveAll, it needs two descriptors however deep the tree is. It follows no link.
func RemoveTree(parent *os.Root, name string) error { return linux.RemoveTree(parent, name) }

// ForceRemoveTree is RemoveTree that also empties the caller's read-only directories.
func ForceRemoveTree(dir *os.Root, name string) error { return linux.ForceRemoveTree(dir, name) }
