package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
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
}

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
	return (&Volume{target: target, mount: mount}).open()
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
	if err := (loopfs.Format{Size: size}).Write(ctx, image, dir); err != nil {
		return nil, err
	}
	mount, err := loopfs.MountImage(image)
	if err != nil {
		return nil, err
	}
	return (&Volume{target: target, mount: mount, onDisk: true}).open()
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
	for name, mode := range map[string]fs.FileMode{volumeFiles: 0o700, volumeUpper: 0o755, volumeWorkDir: 0o700} {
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
	var st unix.Statfs_t
	if unix.Fstatfs(int(v.dir.Fd()), &st) != nil {
		return 0, false
	}
	// ext4 refuses a write that does not fit whole, so some blocks stay free.
	return int64(st.Blocks-st.Bfree) * st.Bsize, st.Bavail <= min(512, st.Blocks/8) || st.Ffree == 0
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

func (s Spec) validVolume() error {
	if len(s.VolumeLayers) > maxLayers || len(s.VolumeLayers) > 0 && s.Volume == nil {
		return invalid("VolumeLayers", "need a Volume, and at most %d", maxLayers)
	}
	if s.Volume == nil {
		return nil
	}
	if x := s.Scratch; x != nil && (linux.Within(x.Target, s.Volume.target) || linux.Within(s.Volume.target, x.Target)) {
		return invalid("Scratch.Target", "%s and the volume at %s overlap", x.Target, s.Volume.target)
	}
	return validTarget("Volume", s.Volume.target, s.Mounts)
}
