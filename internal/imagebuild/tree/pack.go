package tree

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/moby/patternmatcher"

	"holdfast/client"
)

// The PAX records of a build's archives. Their value is "true".
const (
	// FileRecord marks a source that is no directory. It may get the destination's name.
	FileRecord = "HOLDFAST.file"
	// IfMissingRecord marks a directory that is left as it is if it exists. Otherwise its
	// missing parents get its owner and mode too.
	IfMissingRecord = "HOLDFAST.if-missing"
	// ReplaceRecord marks an entry that replaces a directory if it is a file, and a file if it is a directory.
	ReplaceRecord = "HOLDFAST.replace"
)

// MaxBytes bounds the files of one copy.
const MaxBytes = 16 << 30

// MaxID is the highest user or group that a copy keeps. A higher one becomes 65534.
const MaxID = 1<<31 - 2

// maxHeldBytes bounds the names that a Pack keeps in memory.
const maxHeldBytes = 32 << 20

// Pack writes a tar of what a selection names. Devices, sockets and FIFOs are left out.
func (t *Tree) Pack(w io.Writer, s client.FileSelection) error { return t.pack(w, s, nil) }

// Walk visits the regular files that Pack would write, by their names in the tree, and reads none.
// isSource tells those that the selection matches themselves, rather than through a directory.
func (t *Tree) Walk(s client.FileSelection, visit func(name string, isSource bool)) error {
	return t.pack(io.Discard, s, visit)
}

func (t *Tree) pack(w io.Writer, s client.FileSelection, visit func(string, bool)) error {
	exclude, err := patternmatcher.New(s.Exclude)
	if err != nil {
		return fmt.Errorf("--exclude: %w", err)
	}
	p := &packer{Tree: t, out: tar.NewWriter(w), exclude: exclude, visit: visit, buf: make([]byte, 64<<10)}
	source := s.Path
	if s.Parents {
		source, p.pattern = splitAtPivot(source)
	}
	if p.pattern != "" {
		if p.include, err = patternmatcher.New([]string{p.pattern}); err != nil {
			return fmt.Errorf("%s: %w", s.Path, err)
		}
	}
	names, err := t.Match(source)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := p.addSource(name); err != nil {
			return err
		}
	}
	if p.include != nil && !p.included && !HasWildcard(s.Path) {
		return notFound(s.Path)
	}
	return p.out.Close()
}

// splitAtPivot divides a source of COPY --parents at "/./". The pattern's directories are kept.
func splitAtPivot(source string) (dir, pattern string) {
	dir, pattern, found := strings.Cut(source, "/./")
	if !found {
		dir, pattern = "/", source
	}
	return dir, path.Join("/", pattern)[1:]
}

type packer struct {
	*Tree
	out *tar.Writer
	buf []byte

	visit func(name string, isSource bool) // if set, it gets the files instead of out

	pattern          string
	include, exclude *patternmatcher.PatternMatcher // include is nil, or has pattern
	included         bool                           // it has matched

	parents   []*tar.Header     // written only once something in them is
	stored    map[fileID]string // the first name of each file that has several
	entries   int
	bytes     int64
	heldBytes int
}

// entry is a file of the tree.
type entry struct {
	dir  *os.Root
	full string // in the tree
	name string // in the archive
	info fs.FileInfo
}

func (p *packer) addSource(name string) error {
	resolved, err := p.resolve(name)
	if err != nil {
		return err
	}
	dir, err := p.enter(path.Dir(resolved))
	if err != nil {
		return err
	}
	defer dir.Close()
	e := entry{dir: dir, full: resolved, name: "."}
	if e.info, err = dir.Lstat(path.Base(resolved)); err != nil {
		return err
	}
	p.stored = map[fileID]string{}
	if e.info.IsDir() {
		if err := p.writeHeader(p.header(e, tar.TypeDir)); err != nil {
			return err
		}
		return p.addChildren(e)
	}
	e.name = path.Base(name)
	if !e.info.Mode().IsRegular() || matches(p.exclude, e.name) {
		return nil
	}
	h := p.header(e, tar.TypeReg)
	h.PAXRecords = map[string]string{FileRecord: "true"}
	return p.addFile(e, h)
}

func (p *packer) addChildren(parent entry) error {
	if strings.Count(parent.name, "/") > maxDepth || len(parent.full) > maxNameBytes {
		return fmt.Errorf("the path %.200q is too long for an image", parent.full)
	}
	dir, err := openDir(parent.dir, path.Base(parent.full), parent.info)
	if err != nil {
		return inDirectory(path.Dir(parent.full), err)
	}
	defer dir.Close()
	children, err := list(dir)
	if err != nil {
		return err
	}
	held := 0
	for _, child := range children {
		held += len(child)
	}
	defer func() { p.heldBytes -= held }()
	if err := p.hold(held); err != nil {
		return err
	}
	for _, child := range children {
		e := entry{dir: dir, full: path.Join(parent.full, child), name: path.Join(parent.name, child)}
		if e.info, err = dir.Lstat(child); err != nil {
			return inDirectory(parent.full, err)
		}
		if err := p.add(e); err != nil {
			return err
		}
	}
	return nil
}

// inDirectory completes the path in an error.
func inDirectory(dir string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		e.Path = path.Join(dir, e.Path)
	}
	return err
}

func (p *packer) hold(bytes int) error {
	if p.heldBytes += bytes; p.heldBytes > maxHeldBytes {
		return errors.New("too many long names in one copy: divide it")
	}
	return nil
}

func (p *packer) add(e entry) error {
	if p.entries++; p.entries > maxEntries {
		return errTooMany
	}
	if !p.visible(e.full, e.info) {
		return nil
	}
	included := p.include == nil || matches(p.include, e.name)
	p.included = p.included || included
	excluded := matches(p.exclude, e.name)
	wanted := included && !excluded && !matches(p.Ignore, e.full)
	switch kind := e.info.Mode().Type(); {
	case kind == fs.ModeDir && wanted:
		if err := p.writeHeader(p.header(e, tar.TypeDir)); err != nil {
			return err
		}
		return p.addChildren(e)
	case kind == fs.ModeDir:
		if excluded && !hasExceptionBelow(p.exclude, e.name) || !included && !mayMatchBelow(p.pattern, e.name) {
			return nil
		}
		return p.addAsParent(e, !included || excluded)
	case wanted && kind == fs.ModeSymlink:
		target, err := e.dir.Readlink(path.Base(e.full))
		if err != nil {
			return err
		}
		h := p.header(e, tar.TypeSymlink)
		h.Linkname = filepath.ToSlash(target)
		return p.writeHeader(h)
	case wanted && kind.IsRegular():
		return p.addFile(e, p.header(e, tar.TypeReg))
	}
	return nil
}

// addAsParent adds a directory only if something in it is wanted.
func (p *packer) addAsParent(e entry, ifMissing bool) error {
	h := p.header(e, tar.TypeDir)
	if ifMissing {
		h.PAXRecords = map[string]string{IfMissingRecord: "true"}
	}
	p.parents = append(p.parents, h)
	err := p.addChildren(e)
	p.parents = p.parents[:max(len(p.parents)-1, 0)]
	return err
}

func (p *packer) header(e entry, kind byte) *tar.Header {
	h := &tar.Header{Typeflag: kind, Name: e.name, Mode: UnixMode(modeOf(e.info)), ModTime: e.info.ModTime(), Format: tar.FormatPAX}
	if p.Owners {
		h.Uid, h.Gid = ownerOf(e.info)
	}
	return h
}

// UnixMode returns the permissions with the setuid, setgid and sticky bits, as in a tar.
func UnixMode(mode fs.FileMode) int64 {
	bits := int64(mode.Perm())
	for i, special := range []fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if mode&special != 0 {
			bits |= 0o1000 << i
		}
	}
	return bits
}

func (p *packer) writeHeader(h *tar.Header) error {
	for _, parent := range p.parents {
		if err := p.out.WriteHeader(parent); err != nil {
			return err
		}
	}
	p.parents = nil
	return p.out.WriteHeader(h)
}

// fileID identifies a file that has several names. It is zero for others.
type fileID struct{ device, inode uint64 }

func (p *packer) addFile(e entry, h *tar.Header) error {
	if p.visit != nil {
		matchesPattern := p.include != nil && !matches(p.include, path.Dir(e.name))
		p.visit(e.full, h.PAXRecords[FileRecord] != "" || matchesPattern)
		return nil
	}
	id := identify(e.info)
	if first, again := p.stored[id]; again {
		h.Typeflag, h.Linkname = tar.TypeLink, first
		return p.writeHeader(h)
	}
	if id != (fileID{}) {
		p.stored[id] = h.Name
		if err := p.hold(len(h.Name)); err != nil {
			return err
		}
	}
	h.Size = e.info.Size()
	if h.Size > MaxBytes-p.bytes {
		return fmt.Errorf("one step copies at most %d GiB", MaxBytes>>30)
	}
	p.bytes += h.Size
	f, err := e.dir.OpenFile(path.Base(e.full), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO by now
	if err != nil {
		return inDirectory(path.Dir(e.full), err)
	}
	defer f.Close()
	if now, err := f.Stat(); err != nil || !os.SameFile(e.info, now) {
		return cmp.Or(err, changed(e.full))
	}
	if err := p.writeHeader(h); err != nil {
		return err
	}
	n, err := io.CopyBuffer(p.out, io.LimitReader(f, h.Size), p.buf)
	if err == nil && n < h.Size {
		return changed(e.full)
	}
	return err
}
