// Package nested keeps the overlayfs layers of a sandbox's own containers inside the sandbox's layers.
//
// The host's overlayfs cannot hold whiteouts for another one. So such a directory is *live* while
// a sandbox uses it: it lies whole in the upper layer, and is mounted from there directly.
//
// Everywhere else it is *stored*: in saves, lower layers and images, its whiteouts and the marks
// of its opaque directories are empty files with reserved names. Whatever can carry files carries those.
package nested

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// WhiteoutPrefix and the name of a whiteout are its stored form.
	WhiteoutPrefix = ".wh~"
	// OpaqueName is the stored form of OpaqueAttr on its directory.
	OpaqueName = WhiteoutPrefix + WhiteoutPrefix + "opq"
	// OpaqueAttr is "y" on an opaque directory of a container's layer.
	OpaqueAttr = "user.overlay.opaque"

	// liveAttr marks the top of a live directory. Neither a sandbox nor an archive can set it.
	liveAttr       = "trusted.holdfast.nested"
	hostOpaqueAttr = "trusted.overlay.opaque"

	// These are the bounds of a save. Each level holds three descriptors.
	maxDepth, maxPathBytes = 2000, 32 << 10
	// maxLinkedBytes bounds the paths that are remembered. Further hard links become copies.
	maxLinkedBytes = 32 << 20
	// copyStepBytes are copied between two looks at the context.
	copyStepBytes = 64 << 20
)

// IsLive reports whether an open directory of an upper layer is the top of a live one.
func IsLive(dir int) bool {
	_, err := unix.Fgetxattr(dir, liveAttr, nil)
	return err == nil
}

// Revive fills the empty directory to with the live form of stored. upper is the part of stored
// that lies on the same mount as to, whose files are linked instead of copied. Nothing may
// change the three meanwhile. Their content is untrusted, so no symbolic link is followed.
func Revive(ctx context.Context, to, stored, upper *os.File) error {
	r := reviver{ctx: ctx, top: int(to.Fd()), copies: map[inode]string{}}
	if err := r.fill(r.top, int(stored.Fd()), int(upper.Fd()), "."); err != nil {
		return err
	}
	return errors.Join(unix.Fsetxattr(r.top, hostOpaqueAttr, []byte("y"), 0), unix.Fsetxattr(r.top, liveAttr, nil, 0))
}

type inode struct{ device, number uint64 }

type reviver struct {
	ctx         context.Context
	top         int
	linkedBytes int
	copies      map[inode]string // of files with several names: the first, relative to top
}

func open(dir int, name string, flags int) (int, error) {
	return unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0o600)
}

// fill gives a directory its entries and metadata. upper is -1 where that layer lacks it.
func (r *reviver) fill(to, from, upper int, path string) error {
	if strings.Count(path, "/") > maxDepth || len(path) > maxPathBytes {
		return fmt.Errorf("%.100q: the path is too long", path)
	}
	names, err := list(from)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := r.ctx.Err(); err != nil {
			return err
		}
		err := r.add(to, from, upper, name, path+"/"+name)
		if errno, ok := err.(unix.Errno); ok {
			return fmt.Errorf("%.200q: %w", path+"/"+name, errno)
		}
		if err != nil {
			return err
		}
	}
	return copyMetadata(to, from)
}

func list(dir int) ([]string, error) {
	fd, err := open(dir, ".", unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), ".")
	defer file.Close()
	return file.Readdirnames(0)
}

func (r *reviver) add(to, from, upper int, name, path string) error {
	var st unix.Stat_t
	if err := unix.Fstatat(from, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	kind := st.Mode & unix.S_IFMT
	hidden, marker := strings.CutPrefix(name, WhiteoutPrefix)
	marker = marker && hidden != "" && kind == unix.S_IFREG && st.Size == 0
	var err error
	switch {
	case marker && name == OpaqueName:
		return unix.Fsetxattr(to, OpaqueAttr, []byte("y"), 0)
	case marker:
		if err := unix.Mknodat(to, hidden, unix.S_IFCHR, 0); err != unix.EEXIST {
			return err
		}
		return nil // a file of that name hides the lower one as well
	}
	removeWhiteout(to, name)
	switch kind {
	case unix.S_IFDIR:
		err = r.addDir(to, from, upper, name, path)
	case unix.S_IFREG, unix.S_IFLNK, unix.S_IFIFO:
		if upper >= 0 && unix.Linkat(upper, name, to, name, 0) == nil {
			return nil
		}
		err = r.copy(to, from, name, path, &st)
	default:
		return nil // a socket means nothing without its process
	}
	if err != nil {
		return err
	}
	return unix.UtimesNanoAt(to, name, []unix.Timespec{st.Atim, st.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

func removeWhiteout(dir int, name string) {
	_ = unix.Unlinkat(dir, name, 0) // nothing else can have the name yet, and usually nothing has
}

func (r *reviver) addDir(to, from, upper int, name, path string) error {
	if err := unix.Mkdirat(to, name, 0o700); err != nil {
		return err
	}
	target, err := open(to, name, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(target)
	source, err := open(from, name, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(source)
	inUpper, err := open(upper, name, unix.O_DIRECTORY)
	if err == nil {
		defer unix.Close(inUpper)
	}
	return r.fill(target, source, inUpper, path)
}

// copy copies anything but a directory.
func (r *reviver) copy(to, from int, name, path string, st *unix.Stat_t) error {
	if st.Mode&unix.S_IFMT == unix.S_IFLNK {
		var target [unix.PathMax]byte
		n, err := unix.Readlinkat(from, name, target[:])
		if err != nil {
			return err
		}
		if err := unix.Symlinkat(string(target[:n]), to, name); err != nil {
			return err
		}
		return unix.Fchownat(to, name, int(st.Uid), int(st.Gid), unix.AT_SYMLINK_NOFOLLOW)
	}
	if st.Nlink > 1 {
		// The first name leads only through directories that fill has made.
		first, copied := r.copies[inode{st.Dev, st.Ino}]
		if copied {
			return unix.Linkat(r.top, first, to, name, 0)
		}
		if len(path) < unix.PathMax && r.linkedBytes < maxLinkedBytes {
			r.linkedBytes += len(path)
			r.copies[inode{st.Dev, st.Ino}] = path
		}
	}
	if err := unix.Mknodat(to, name, st.Mode&unix.S_IFMT|0o600, 0); err != nil {
		return err
	}
	source, err := open(from, name, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(source)
	target, err := open(to, name, unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(target)
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		if err := copyContent(r.ctx, target, source, st.Size); err != nil {
			return err
		}
	}
	return copyMetadata(target, source)
}

// copyContent keeps holes.
func copyContent(ctx context.Context, to, from int, size int64) error {
	for offset := int64(0); offset < size; {
		start, err := unix.Seek(from, offset, unix.SEEK_DATA)
		if err == unix.ENXIO {
			break
		}
		if err != nil {
			return err
		}
		end, err := unix.Seek(from, start, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		if _, err := unix.Seek(to, start, io.SeekStart); err != nil {
			return err
		}
		for offset = start; offset < end; {
			if err := ctx.Err(); err != nil {
				return err
			}
			n, err := unix.Sendfile(to, from, &offset, int(min(end-offset, copyStepBytes)))
			if err != nil && err != unix.EINTR {
				return err
			}
			if n == 0 {
				return io.ErrUnexpectedEOF
			}
		}
	}
	return unix.Ftruncate(to, size)
}

// copyMetadata copies the owner, the mode and the attributes user.*.
func copyMetadata(to, from int) error {
	var st unix.Stat_t
	if err := unix.Fstat(from, &st); err != nil {
		return err
	}
	if err := unix.Fchown(to, int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	var names, value [4096]byte // a volume holds no more for one file
	size, _ := unix.Flistxattr(from, names[:])
	for name := range strings.SplitSeq(string(names[:max(size, 0)]), "\x00") {
		if !strings.HasPrefix(name, "user.") {
			continue
		}
		if n, err := unix.Fgetxattr(from, name, value[:]); err == nil {
			_ = unix.Fsetxattr(to, name, value[:n], 0) // as when a save is unpacked, it must not cost the workspace
		}
	}
	return unix.Fchmod(to, st.Mode&0o7777)
}
