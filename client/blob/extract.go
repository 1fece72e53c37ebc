package blob

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/safetar"
)

const (
	// maxLongNamesBytes bounds all the names of a snapshot that are longer than PATH_MAX.
	maxLongNamesBytes = 32 << 20

	// maxDirNamesBytes bounds the memory for the directories whose times have yet to be set.
	maxDirNamesBytes = 8 << 20
)

// ErrUnsafe is wrapped by the errors for entries that are not allowed in an archive.
var ErrUnsafe = safetar.ErrUnsafe

// ErrDoesNotFit is wrapped, beside ErrUnsafe, when an archive's files exceed MaxBytes.
var ErrDoesNotFit = safetar.ErrDoesNotFit

// Stats counts what an archive holds.
type Stats struct {
	Files     int // regular files
	Bytes     int64
	allocated int64 // Bytes without the holes
	entries   int
}

func (s *Stats) add(h *tar.Header, allocated, maxBytes int64) error {
	if s.entries++; s.entries > safetar.MaxEntries {
		return safetar.Refuse(h.Name, "there are more than %d entries", safetar.MaxEntries)
	}
	if h.Typeflag == tar.TypeLink {
		s.Files++
	}
	if h.Typeflag != tar.TypeReg {
		return nil
	}
	if err := safetar.CheckSize(h.Name, allocated, s.allocated, maxBytes); err != nil {
		return err
	}
	s.Files++
	s.Bytes += min(h.Size, math.MaxInt64-s.Bytes)
	s.allocated += allocated
	return nil
}

// ValidName reports whether name is "." or a clean, relative, slash-separated path
// without control characters or backslashes.
func ValidName(name string) bool { return safetar.IsPortable(name) }

// Within reports whether a valid name is dir or below it.
func Within(name, dir string) bool {
	return dir == "." || name == dir || strings.HasPrefix(name, dir+"/")
}

func orAll(paths []string) []string {
	if len(paths) == 0 {
		return []string{"."}
	}
	return paths
}

// ExtractOptions bound what Extract accepts.
type ExtractOptions struct {
	Paths    []string // entries and their links must stay within these paths or patterns; default "."
	MaxBytes int64    // of all files, without their holes; zero is no limit

	// AnyName accepts every name that Linux allows in a path, except on Windows. A
	// task's outputs may have such names.
	AnyName bool
	// AnyLink accepts symbolic links that lead anywhere. Snapshot also accepts any
	// name within the root, and skips FIFOs.
	// They are only for a directory that a sandbox will use.
	AnyLink, Snapshot bool

	Replace bool // overwrite files and links
	// Skip, if set, leaves out the entries with some names, as the archive has them.
	Skip func(name string) bool
	// Rename, if set, maps each valid name before the entry is checked. For a hard
	// link it is first called with the target.
	Rename func(name string) string
	// Unsafe, if set, is told of refused entries within Paths, which are then skipped.
	Unsafe func(error)
	// Done, if set, is called for each entry once it has been read and created.
	Done func(*tar.Header)
}

// Extract unpacks a tar into root, with its modification times. By default it overwrites
// nothing. It never writes through a link, makes hard links only to files of the archive,
// drops setuid and setgid bits, and keeps directories open to their owner. It keeps the
// holes of files in GNU tar's sparse format 0.1. After an error the caller should discard the directory.
func Extract(root *os.Root, r io.Reader, o ExtractOptions) (stats Stats, err error) {
	expected, err := Matcher(orAll(o.Paths)...)
	if err != nil {
		return stats, err
	}
	x := extractor{
		ExtractOptions: o, root: root, archive: safetar.NewReader(r), expected: expected, names: nameRuleFor(o.AnyName, o.Snapshot),
		files: map[nameHash]bool{}, dirTimes: map[string]time.Time{},
	}
	defer x.leave()
	if err := x.archive.Each(x.add); err != nil {
		return x.stats, err
	}
	if err := x.addPostponed(); err != nil {
		return x.stats, err
	}
	x.setDirTimes("")
	return x.stats, nil
}

type extractor struct {
	ExtractOptions
	root     *os.Root
	archive  *safetar.Reader
	expected func(name string) bool
	names    nameRule

	stats     Stats
	longNames int                  // their bytes
	parent    string               // of the last entry
	dir       *os.Root             // parent, which is kept open for the next
	files     map[nameHash]bool    // that the archive created
	dirTimes  map[string]time.Time // set last, because each new entry changes them
	dirBytes  int                  // added to dirTimes since it was last emptied
	postponed []*tar.Header        // links that are created last
}

// nameHash stands for a name, which may be long, and shares its memory with all of its
// entry's PAX records.
type nameHash [16]byte

func hashName(name string) nameHash {
	sum := sha256.Sum256([]byte(name))
	return nameHash(sum[:16])
}

func (x *extractor) addDirTime(name string, at time.Time) {
	const overheadBytes = 64
	x.dirTimes[strings.Clone(name)] = at
	x.dirBytes += len(name) + overheadBytes
	if x.dirBytes > maxDirNamesBytes {
		x.setDirTimes(name)
	}
}

// setDirTimes sets the times of all directories but current and its parents.
func (x *extractor) setDirTimes(current string) {
	for name, at := range x.dirTimes {
		if current == "" || !Within(current, name) {
			setTime(x.root, name, at)
			delete(x.dirTimes, name)
		}
	}
	x.dirBytes = 0
}

func (x *extractor) localName(name string) string {
	name = safetar.TrimName(name)
	if x.Rename != nil && x.names.check(name) == nil {
		return x.Rename(name)
	}
	return name
}

func (x *extractor) add(h *tar.Header) error {
	if h.Typeflag == tar.TypeFifo && x.Snapshot { // a workspace's save has them, but they hold no data
		return nil
	}
	if x.Skip != nil && x.Skip(safetar.TrimName(h.Name)) {
		return nil
	}
	if h.Typeflag == tar.TypeLink {
		h.Linkname = x.localName(h.Linkname)
	}
	if h.Name = x.localName(h.Name); !x.expected(h.Name) {
		return safetar.Refuse(h.Name, "not among the expected paths")
	}
	if x.postpone(h) {
		return nil
	}
	return x.addChecked(h)
}

func (x *extractor) addChecked(h *tar.Header) error {
	err := x.check(h)
	if err != nil && x.Unsafe != nil {
		x.Unsafe(err)
		return nil
	}
	extents := safetar.Extents(h)
	if err := errors.Join(err, x.stats.add(h, allocatedBytes(h, extents), x.MaxBytes)); err != nil {
		return err
	}
	if dir := path.Dir(h.Name); dir != x.parent {
		x.leave()
		if x.dir, err = enterDirs(x.root, dir); err != nil {
			return err
		}
		x.parent = dir
	}
	if err = x.create(h, extents); err != nil && x.parent != "." {
		return fmt.Errorf("in %.200q: %w", x.parent, err)
	} else if err == nil && x.Done != nil {
		x.Done(h)
	}
	return err
}

func (x *extractor) leave() {
	if x.dir != nil {
		x.dir.Close()
	}
}

func (x *extractor) check(h *tar.Header) error {
	if err := x.names.check(h.Name); err != nil {
		return err
	}
	if len(h.Name) > safetar.MaxLinuxNameBytes {
		if x.longNames += len(h.Name); x.longNames > maxLongNamesBytes {
			return safetar.Refuse(h.Name, "too many names are longer than %d bytes", safetar.MaxLinuxNameBytes)
		}
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeDir:
	case tar.TypeSymlink:
		if !x.AnyLink && !x.Snapshot && !x.linkStays(h) {
			return outerLink(h.Name, h.Linkname)
		}
	case tar.TypeLink:
		// A symbolic link may have replaced the file, and would lead elsewhere from here.
		if info, err := x.root.Lstat(h.Linkname); !x.files[hashName(h.Linkname)] || err != nil || !info.Mode().IsRegular() {
			return safetar.RefuseHardLink(h)
		}
	default:
		return safetar.Refuse(h.Name, "not a regular file, directory or link")
	}
	return nil
}

func (x *extractor) create(h *tar.Header, extents []safetar.Extent) error {
	base, mode := path.Base(h.Name), fs.FileMode(h.Mode).Perm()
	if h.Typeflag == tar.TypeDir {
		if err := MakeDirs(x.dir, base); err != nil {
			return err
		}
		x.addDirTime(h.Name, h.ModTime)
		return x.dir.Chmod(base, mode|0o700|h.FileInfo().Mode()&fs.ModeSticky)
	}
	return createEntry(x.dir, base, x.Replace, func(name string) (err error) {
		if h.Typeflag == tar.TypeSymlink {
			return x.dir.Symlink(filepath.FromSlash(h.Linkname), name)
		}
		x.files[hashName(h.Name)] = true
		fill := func(f *os.File) error { return x.archive.CopyTo(f, h, extents) }
		if h.Typeflag == tar.TypeLink {
			if err := x.root.Link(h.Linkname, path.Join(x.parent, name)); err == nil || errors.Is(err, fs.ErrExist) {
				return err
			}
			f, err := x.openCopy(h) // the file system has no hard links
			if err != nil {
				return err
			}
			defer f.Close()
			fill = copyFrom(f)
		}
		err = writeFile(x.dir, name, mode, fill)
		if err == nil {
			setTime(x.dir, name, h.ModTime)
		}
		return err
	})
}

// openCopy opens the target of a hard link, and counts it again.
func (x *extractor) openCopy(h *tar.Header) (*os.File, error) {
	info, err := x.root.Stat(h.Linkname)
	if err != nil {
		return nil, err
	}
	x.stats.Files--
	if err := x.stats.add(&tar.Header{Typeflag: tar.TypeReg, Name: h.Name, Size: info.Size()}, info.Size(), x.MaxBytes); err != nil {
		return nil, err
	}
	return x.root.OpenFile(h.Linkname, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// setTime sets a modification time, unless the archive has none. A file system that
// cannot store it must not cost the file.
func setTime(root *os.Root, name string, at time.Time) {
	if at.Unix() != 0 {
		_ = root.Chtimes(name, time.Time{}, at)
	}
}

// MakeDirs creates a directory and its parents, none of which may be a link.
func MakeDirs(root *os.Root, name string) error {
	dir, err := enterDirs(root, name)
	if err != nil {
		return err
	}
	return dir.Close()
}

// enterDirs is MakeDirs, and opens the directory.
func enterDirs(root *os.Root, name string) (dir *os.Root, err error) {
	parent, end := root, 0
	name = path.Clean(name)
	for part := range strings.SplitSeq(name, "/") {
		end += len(part) + 1
		var info fs.FileInfo
		if info, err = parent.Lstat(part); errors.Is(err, fs.ErrNotExist) {
			err = parent.Mkdir(part, 0o755)
		} else if err == nil && !info.IsDir() {
			err = safetar.Refuse(name, "%.200q is not a directory", name[:end-1])
		}
		if err == nil {
			dir, err = parent.OpenRoot(part)
		}
		if parent != root {
			parent.Close()
		}
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			e.Path = name[:end-1]
		}
		if parent = dir; err != nil {
			return nil, err
		}
	}
	return dir, nil
}

// WriteFile creates a new file and its parents.
func WriteFile(root *os.Root, name string, mode fs.FileMode, r io.Reader) error {
	if err := MakeDirs(root, path.Dir(name)); err != nil {
		return err
	}
	return writeFile(root, name, mode.Perm(), copyFrom(r))
}

func copyFrom(r io.Reader) func(*os.File) error {
	return func(f *os.File) error {
		_, err := copyBuffered(struct{ io.Writer }{f}, r) // File.ReadFrom would ignore the buffer
		return err
	}
}

func writeFile(root *os.Root, name string, mode fs.FileMode, fill func(*os.File) error) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = fill(f)
	return errors.Join(err, f.Chmod(mode), f.Close())
}
