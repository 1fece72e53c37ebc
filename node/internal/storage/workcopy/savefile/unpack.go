package savefile

import (
	"archive/tar"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

const reserveBatch = 1024 // inodes

// UnpackOptions bound what a save may create.
type UnpackOptions struct {
	MaxBytes  int64 // of all files; zero is no limit
	MaxInodes int64 // including directories that have no entry; zero is no limit
	// ReserveInodes, if set, is asked before that many more are created.
	ReserveInodes func(n int64) error
	// Overlay says that an image may lie below the layer, whose files the save can delete.
	Overlay bool
	// Owners gives files the users and groups that the save names. Otherwise they are the caller's.
	Owners bool
	// SkipFIFOs is for a layer that sandboxes mount directly, and could talk through.
	SkipFIFOs bool

	done func(*tar.Header) // is called after each entry
}

// Unpack restores a save into an empty layer, which nothing else may change meanwhile.
// An error wraps blob.ErrDoesNotFit if the save exceeds a limit.
func Unpack(layer *os.File, save io.Reader, o UnpackOptions) error {
	u := newUnpacker(layer, o)
	defer u.close()
	if err := u.enter(WorkDir); err != nil {
		return err
	}
	return u.extract(save)
}

type unpacker struct {
	UnpackOptions
	root    int
	archive *safetar.Reader

	dir     int // the open directory, or -1
	dirPath string
	// unfinished are the directories around the last entry. Each new entry changes a
	// directory's time, so that is set on leaving it.
	unfinished []unfinishedDir
	innermost  string // the path of the last of those

	hasSystemFiles bool
	rootOnly       bool
	started        bool // it has seen an entry
	bytes, inodes  int64
}

type unfinishedDir struct {
	pathBytes int // its path is that much of innermost
	modTime   time.Time
}

func newUnpacker(layer *os.File, o UnpackOptions) *unpacker {
	return &unpacker{UnpackOptions: o, root: fdOf(layer), dir: -1}
}

func (u *unpacker) close() {
	if u.dir >= 0 {
		unix.Close(u.dir)
	}
	u.dir = -1
	u.dirPath = ""
}

func (u *unpacker) extract(save io.Reader) error {
	u.archive = safetar.NewReader(save)
	err := u.archive.Each(func(h *tar.Header) error {
		err := u.add(h)
		if err == nil && u.done != nil {
			u.done(h)
		}
		return err
	})
	if err != nil {
		return err
	}
	return u.finish()
}

func (u *unpacker) finish() error {
	if err := u.leaveDirs(""); err != nil {
		return err
	}
	if u.hasSystemFiles && u.Overlay && !u.rootOnly { // the save has all of /work, also what came from the image
		if err := u.enter(WorkDir); err != nil {
			return err
		}
		if err := markOpaque(u.dir); err != nil {
			return pathError("hide the image's files in", WorkDir, err)
		}
	}
	return nil
}

func (u *unpacker) add(h *tar.Header) (err error) {
	h.Name = safetar.TrimName(h.Name)
	if err := safetar.CheckName(h.Name); err != nil {
		return err
	}
	u.hasSystemFiles = u.hasSystemFiles || blob.Within(h.Name, systemDir)
	first := !u.started
	u.started = true
	if first && u.Overlay && h.Name == rootOnlyName {
		u.rootOnly = true
		u.close()
		return pathError("remove", WorkDir, unix.Unlinkat(u.root, WorkDir, unix.AT_REMOVEDIR))
	}
	target := u.layerPath(h.Name)
	if target == "" || u.SkipFIFOs && h.Typeflag == tar.TypeFifo {
		return nil
	}
	if err := u.leaveDirs(target); err != nil {
		return err
	}
	if h.Typeflag == tar.TypeDir {
		return u.addDir(target, metadataOf(h))
	}
	if err := u.enter(path.Dir(target)); err != nil {
		return err
	}
	name := path.Base(target)
	if h.Typeflag == tar.TypeReg && isMarker(h.Name) {
		return pathError("restore the whiteout", target, u.addMarker(name))
	}
	err = u.addFile(name, h)
	if err == unix.EEXIST && u.removeWhiteout(name) { // an older save could have both
		err = u.addFile(name, h)
	}
	if errno, ok := err.(unix.Errno); ok {
		return pathError("create", h.Name, errno)
	}
	return err
}

func (u *unpacker) layerPath(name string) string {
	if u.rootOnly && isSystem(name) {
		return name[len(SystemPrefix):]
	}
	return layerPath(name)
}

// chargeInode is called before an inode is created.
func (u *unpacker) chargeInode() error {
	if u.MaxInodes > 0 && u.inodes >= u.MaxInodes {
		return fmt.Errorf("%w (max %d files and directories)", blob.ErrDoesNotFit, u.MaxInodes)
	}
	if u.ReserveInodes != nil && u.inodes%reserveBatch == 0 {
		if err := u.ReserveInodes(reserveBatch); err != nil {
			return err
		}
	}
	u.inodes++
	return nil
}

// enter makes a directory the open one, and creates it and its parents if they are missing.
func (u *unpacker) enter(dir string) error {
	if dir == u.dirPath {
		return nil
	}
	u.close()
	fd, err := openBeneath(u.root, dir, unix.O_DIRECTORY)
	if err == unix.ENOENT {
		fd, err = u.makeDirs(dir)
	}
	if err == unix.ENOTDIR || err == unix.ELOOP {
		return safetar.Refuse(dir, "it, or one of its parents, is not a directory")
	}
	if err != nil {
		return pathError("create", dir, err)
	}
	u.dir = fd
	u.dirPath = dir
	return nil
}

func (u *unpacker) makeDirs(dir string) (int, error) {
	fd, err := openBeneath(u.root, ".", unix.O_DIRECTORY)
	for name := range strings.SplitSeq(dir, "/") {
		if err != nil {
			break
		}
		parent := fd
		fd, err = openBeneath(parent, name, unix.O_DIRECTORY)
		if err == unix.ENOENT {
			fd, err = u.makeDir(parent, name)
		}
		unix.Close(parent)
	}
	return fd, err
}

func (u *unpacker) makeDir(parent int, name string) (int, error) {
	if err := u.chargeInode(); err != nil {
		return -1, err
	}
	if err := unix.Mkdirat(parent, name, 0o755); err != nil {
		return -1, err
	}
	return openBeneath(parent, name, unix.O_DIRECTORY)
}

func (u *unpacker) addDir(target string, m metadata) error {
	if err := u.enter(path.Dir(target)); err != nil {
		return err
	}
	name := path.Base(target)
	fd, err := u.makeDir(u.dir, name)
	if err == unix.EEXIST {
		u.inodes--
		u.removeWhiteout(name)
		err = u.enter(target)
	} else if err == nil {
		u.close()
		u.dir = fd
		u.dirPath = target
	}
	if err == nil {
		err = m.setOn(u.dir, u.Owners)
	}
	if err != nil {
		return pathError("create", target, err)
	}
	u.unfinished = append(u.unfinished, unfinishedDir{len(target), m.modTime})
	u.innermost = target
	return nil
}

// leaveDirs sets the times of the unfinished directories that next does not lie in.
func (u *unpacker) leaveDirs(next string) error {
	for last := len(u.unfinished) - 1; last >= 0; last-- {
		d := u.unfinished[last]
		dir := u.innermost[:d.pathBytes]
		if len(next) > len(dir) && next[len(dir)] == '/' && strings.HasPrefix(next, dir) {
			break
		}
		u.unfinished = u.unfinished[:last]
		if err := u.enter(path.Dir(dir)); err != nil {
			return err
		}
		if err := (metadata{modTime: d.modTime}).setTime(u.dir, path.Base(dir)); err != nil {
			return pathError("set the time of", dir, err)
		}
	}
	return nil
}

// addMarker converts a marker in the open directory to the form of overlayfs.
func (u *unpacker) addMarker(name string) error {
	switch {
	case !u.Overlay:
		return nil
	case name == safetar.OpaqueWhiteout:
		return markOpaque(u.dir)
	}
	return u.addWhiteout(strings.TrimPrefix(name, safetar.WhiteoutPrefix))
}

func (u *unpacker) addWhiteout(name string) error {
	if err := u.chargeInode(); err != nil {
		return err
	}
	if err := unix.Mknodat(u.dir, name, unix.S_IFCHR, 0); err != unix.EEXIST {
		return err
	}
	return nil // the file hides the image's as well
}

// removeWhiteout reports whether the open directory had one of this name.
func (u *unpacker) removeWhiteout(name string) bool {
	var st unix.Stat_t
	if unix.Fstatat(u.dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil || st.Mode&unix.S_IFMT != unix.S_IFCHR {
		return false
	}
	return unix.Unlinkat(u.dir, name, 0) == nil
}

// addFile creates anything but a directory in the open directory.
func (u *unpacker) addFile(name string, h *tar.Header) (err error) {
	if h.Typeflag == tar.TypeLink {
		return u.addHardLink(name, h)
	}
	if err := u.chargeInode(); err != nil {
		return err
	}
	m := metadataOf(h)
	switch h.Typeflag {
	case tar.TypeReg:
		err = u.addRegular(name, h, m)
	case tar.TypeSymlink:
		err = unix.Symlinkat(h.Linkname, u.dir, name)
		if err == nil && u.Owners {
			err = unix.Fchownat(u.dir, name, m.uid, m.gid, unix.AT_SYMLINK_NOFOLLOW)
		}
	case tar.TypeFifo:
		err = u.addFIFO(name, m)
	default:
		return safetar.Refuse(h.Name, "not a regular file, directory, link or FIFO")
	}
	if err != nil {
		return err
	}
	return m.setTime(u.dir, name)
}

func (u *unpacker) addFIFO(name string, m metadata) error {
	if err := unix.Mknodat(u.dir, name, unix.S_IFIFO|0o600, 0); err != nil {
		return err
	}
	fd, err := openBeneath(u.dir, name, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	m.attrs = nil // a FIFO can have none
	return m.setOn(fd, u.Owners)
}

// addHardLink relies on every regular file in the layer being from the save.
func (u *unpacker) addHardLink(name string, h *tar.Header) (err error) {
	h.Linkname = safetar.TrimName(h.Linkname)
	if err := safetar.CheckName(h.Linkname); err != nil {
		return err
	}
	refused := safetar.RefuseHardLink(h)
	target := u.layerPath(h.Linkname)
	dir, err := openBeneath(u.root, path.Dir(target), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return refused
	}
	defer unix.Close(dir)
	var st unix.Stat_t
	if unix.Fstatat(dir, path.Base(target), &st, unix.AT_SYMLINK_NOFOLLOW) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return refused
	}
	return unix.Linkat(dir, path.Base(target), u.dir, name, 0)
}

func (u *unpacker) addRegular(name string, h *tar.Header, m metadata) error {
	extents := safetar.Extents(h)
	size := safetar.StoredBytes(h, extents)
	if err := safetar.CheckSize(h.Name, size, u.bytes, u.MaxBytes); err != nil {
		return err
	}
	fd, err := unix.Openat(u.dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	u.bytes += size
	if err := u.archive.CopyTo(rawFile(fd), h, extents); err != nil {
		return err
	}
	return m.setOn(fd, u.Owners)
}

// rawFile is a descriptor. An os.File would cost more system calls for each entry.
type rawFile int

func (f rawFile) Truncate(size int64) error { return unix.Ftruncate(int(f), size) }

func (f rawFile) WriteAt(data []byte, offset int64) (written int, err error) {
	for written < len(data) {
		n, err := unix.Pwrite(int(f), data[written:], offset+int64(written))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return written, err
		}
		written += n
	}
	return written, nil
}
