package savefile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
)

const (
	// What Unpack accepts of a name.
	maxUnpackedNameBytes = 64 << 10
	maxUnpackedDepth     = 2048

	reserveBatch = 1024 // inodes
	copyBytes    = 256 << 10
)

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
	source  io.Reader
	archive *tar.Reader
	buf     []byte

	dir     int // the open directory, or -1
	dirPath string
	// unfinished are the directories around the last entry. Each new entry changes a
	// directory's time, so that is set on leaving it.
	unfinished []unfinishedDir
	innermost  string // the path of the last of those

	hasSystemFiles bool
	entries        int
	bytes, inodes  int64
}

type unfinishedDir struct {
	pathBytes int // its path is that much of innermost
	modTime   time.Time
}

func newUnpacker(layer *os.File, o UnpackOptions) *unpacker {
	return &unpacker{UnpackOptions: o, root: fdOf(layer), dir: -1, buf: make([]byte, copyBytes)}
}

func (u *unpacker) close() {
	if u.dir >= 0 {
		unix.Close(u.dir)
	}
	u.dir = -1
	u.dirPath = ""
}

func unsafeEntry(name string, why error) error {
	return fmt.Errorf("%w %.200q: %w", blob.ErrUnsafe, name, why)
}

func (u *unpacker) extract(save io.Reader) error {
	u.source = save
	u.archive = tar.NewReader(save)
	for {
		h, err := u.archive.Next()
		switch {
		case err == io.EOF:
			return u.finish()
		case u.entries == 0 && (err == tar.ErrHeader || err == io.ErrUnexpectedEOF):
			return fmt.Errorf("not an uncompressed tar archive: %w", err)
		case err != nil:
			return fmt.Errorf("read the tar archive: %w", err)
		case h.Typeflag == tar.TypeXGlobalHeader: // written by git archive
			continue
		}
		if err := u.add(h); err != nil {
			return err
		}
		if u.done != nil {
			u.done(h)
		}
	}
}

func (u *unpacker) finish() error {
	if err := u.leaveDirs(""); err != nil {
		return err
	}
	if u.hasSystemFiles && u.Overlay { // the save has all of /work, also what came from the image
		if err := u.enter(WorkDir); err != nil {
			return err
		}
		if err := markOpaque(u.dir); err != nil {
			return pathError("hide the image's files in", WorkDir, err)
		}
	}
	_, err := io.Copy(io.Discard, u.source) // a reader may verify at its end
	return err
}

// cleanName returns a name without the "./" and "/" that other programs put around it.
func cleanName(name string) (string, error) {
	name = strings.TrimPrefix(strings.TrimSuffix(name, "/"), "./")
	if len(name) > maxUnpackedNameBytes || strings.Count(name, "/") > maxUnpackedDepth {
		return "", unsafeEntry(name, errors.New("the path is too long"))
	}
	if !filepath.IsLocal(name) || path.Clean(name) != name {
		return "", unsafeEntry(name, errors.New(`a name must be relative, without ".."`))
	}
	return name, nil
}

func (u *unpacker) add(h *tar.Header) (err error) {
	u.entries++
	if u.entries > maxEntries {
		return unsafeEntry(h.Name, fmt.Errorf("there are more than %d entries", maxEntries))
	}
	if h.Name, err = cleanName(h.Name); err != nil {
		return err
	}
	if h.Typeflag == tar.TypeGNUSparse { // the reader fills the holes
		h.Typeflag = tar.TypeReg
	}
	u.hasSystemFiles = u.hasSystemFiles || blob.Within(h.Name, systemDir)
	target := layerPath(h.Name)
	if target == "" {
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
		return unsafeEntry(dir, errors.New("it, or one of its parents, is not a directory"))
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
	case name == opaqueMarker:
		return markOpaque(u.dir)
	}
	return u.addWhiteout(strings.TrimPrefix(name, whiteoutPrefix))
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
		return unsafeEntry(h.Name, errors.New("not a regular file, directory, link or FIFO"))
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
	if h.Linkname, err = cleanName(h.Linkname); err != nil {
		return err
	}
	refused := unsafeEntry(h.Name, fmt.Errorf("a hard link to %.200q, which is not a file of the archive", h.Linkname))
	target := layerPath(h.Linkname)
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
	extents := extentsOf(h)
	size := storedBytes(h, extents)
	if u.MaxBytes > 0 && size > u.MaxBytes-u.bytes {
		return unsafeEntry(h.Name, fmt.Errorf("%w (max %d bytes)", blob.ErrDoesNotFit, u.MaxBytes))
	}
	fd, err := unix.Openat(u.dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	u.bytes += size
	if extents == nil {
		err = u.copyExtent(fd, u.archive, extent{0, h.Size})
	} else {
		err = u.copySparse(fd, h.Size, extents)
	}
	if err != nil {
		return err
	}
	return m.setOn(fd, u.Owners)
}

func (u *unpacker) copyExtent(fd int, from io.Reader, e extent) error {
	for offset := e.start; offset < e.end; {
		data := u.buf[:min(e.end-offset, copyBytes)]
		if _, err := io.ReadFull(from, data); err == io.EOF {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		for len(data) > 0 {
			n, err := unix.Pwrite(fd, data, offset)
			if err == unix.EINTR {
				continue
			}
			if err != nil {
				return err
			}
			data = data[n:]
			offset += int64(n)
		}
	}
	return nil
}

// copySparse reads past tar.Reader, which would deliver every byte of the holes.
func (u *unpacker) copySparse(fd int, size int64, extents []extent) error {
	if err := unix.Ftruncate(fd, size); err != nil {
		return err
	}
	var total int64
	for _, e := range extents {
		if err := u.copyExtent(fd, u.source, e); err != nil {
			return err
		}
		total += e.end - e.start
	}
	u.archive = tar.NewReader(u.source)
	_, err := io.ReadFull(u.source, u.buf[:padding(total)])
	return err
}
