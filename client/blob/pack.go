package blob

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"holdfast/internal/safetar"
)

// PackOptions select what Pack includes.
type PackOptions struct {
	// Paths are the slash-separated files and directories to pack; default ".".
	Paths []string
	// MaxBytes bounds the sum of the file sizes. Holes get only what the
	// files' content leaves. Zero is no limit.
	MaxBytes int64
	// Ignore, if set, leaves out an entry and everything below it.
	Ignore func(name string, dir bool) bool
	// Unsafe, if set, is told of each entry that cannot be stored, which is then
	// left out. Otherwise such an entry is an error.
	Unsafe func(error)
	// Lost, if set, is told instead of Unsafe when the entry is a file or a directory.
	Lost func(error)
	// AnyName keeps every name that Linux allows in a path. Extract needs AnyName for them.
	AnyName bool
	// Sparse records the holes of files, which then do not count against MaxBytes.
	Sparse bool
	// Snapshot is for a tree in use that is restored in the same place. It implies
	// Times, records all names and links as they are, and skips entries that vanish.
	// Without Unsafe it also skips sockets and FIFOs.
	Snapshot bool
	// Times records modification times.
	Times bool
	// Portable keeps the archive readable for releases before feature level 3: a hard
	// link becomes a copy and holes are filled if MaxBytes allows, and a snapshot has
	// only valid names.
	Portable bool

	// Dirs are the absolute paths under which programs see the root. Links into
	// them become relative.
	Dirs []string
	// Unalias, if set, spells a link's target with one of Dirs, if another absolute path leads there too.
	Unalias func(target string) string
	// FollowLinks stores the targets of links that lead out of the root. It is only
	// for a directory that the caller trusts.
	FollowLinks bool
	// OuterLink, if set, is told of links that lead out of the root, which are then
	// kept. Extract needs AnyLink for them.
	OuterLink func(name, target string)
	// Rename, if set, maps each entry's name to the one that the archive records.
	Rename func(name string) string
	// AsSave cuts the archive into Segments, as a node would when it saves these files.
	AsSave bool
}

// Pack returns a Source for a tar of root. It records names, permission bits, hard
// links and content, but no owners. Without Times, equal trees have equal digests.
func Pack(root *os.Root, o PackOptions) Source {
	return func(w io.Writer) error {
		p := packer{PackOptions: o, root: root, out: w, tar: tar.NewWriter(w)}
		p.survey, _ = w.(*survey)
		if o.AsSave {
			p.segments = SegmentsFor(p.count().Bytes)
		}
		if err := p.walk(); err != nil {
			return err
		}
		if err := p.cutIf(p.segmentEnded); err != nil {
			return err
		}
		return p.tar.Close()
	}
}

type packer struct {
	PackOptions
	root *os.Root
	out  io.Writer
	tar  *tar.Writer // nil to count only

	survey *survey // out, if it wants no content

	visit func(h *tar.Header, from string) error // instead of tar, for Walk

	segments     Segments // with AsSave
	segmentEnded bool

	used    Stats
	stored  map[fileID]string // the first name of each file
	parents []fs.FileInfo     // of the current entry
	spare   *int64            // what is left of MaxBytes for copies and holes, once it is needed
}

// fileID identifies a file that has several names. It is zero for others.
type fileID struct{ device, inode uint64 }

// source is where an entry is read from. After a link was followed, path differs
// from the entry's name.
type source struct {
	root *os.Root
	path string
}

func (p *packer) walk() error {
	p.stored = map[fileID]string{}
	for _, top := range orAll(p.Paths) {
		if err := p.add(top, source{p.root, p.locate(top)}); err != nil {
			return err
		}
	}
	return nil
}

// add packs an entry and everything below it, or skips it.
func (p *packer) add(name string, from source) error {
	err := p.addEntry(name, from)
	switch {
	case p.Snapshot && len(p.parents) > 0 && errors.Is(err, fs.ErrNotExist):
		return nil
	case p.Lost != nil && errors.Is(err, ErrUnsafe) && !errors.As(err, new(noContentError)):
		p.Lost(err)
		return nil
	case p.Unsafe != nil && errors.Is(err, ErrUnsafe):
		p.Unsafe(err)
		return nil
	}
	return err
}

// noContentError refuses an entry that holds no data, such as a socket or a link.
type noContentError struct{ error }

func (e noContentError) Unwrap() error { return e.error }

func (p *packer) names() nameRule { return nameRuleFor(p.AnyName, p.Snapshot && !p.Portable) }

func (p *packer) addEntry(name string, from source) error {
	info, err := from.root.Lstat(from.path)
	if err != nil {
		return unreadable(name, err)
	}
	if name != "." && p.Ignore != nil && p.Ignore(name, info.IsDir()) {
		return nil
	}
	if err := p.names().check(name); err != nil {
		return err
	}
	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm())}
	if (p.Times || p.Snapshot) && name != "." {
		h.ModTime, h.Format = info.ModTime(), tar.FormatPAX // other formats round to seconds
	}
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		return p.addLink(h, from)
	case 0, fs.ModeDir:
	default:
		if p.Snapshot && p.Unsafe == nil && len(p.parents) > 0 {
			return nil
		}
		return noContentError{safetar.Refuse(name, "not a regular file, directory or link")}
	}
	f, err := from.root.OpenFile(from.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO by now
	if err != nil {
		return unreadable(name, err)
	}
	defer f.Close()
	if now, err := f.Stat(); err != nil || now.Mode().Type() != info.Mode().Type() {
		return fmt.Errorf("%q: %w", name, ErrChanged)
	}
	if info.IsDir() {
		return p.addDir(h, from, f, info)
	}
	if p.visit != nil {
		return p.visitFile(h, from.path, info)
	}
	return p.addFile(h, f, info)
}

// unreadable makes a lack of permission a reason to skip an entry.
func unreadable(name string, err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return &safetar.EntryError{Name: name, Reason: fs.ErrPermission}
	}
	return err
}

func (p *packer) addDir(h *tar.Header, from source, f *os.File, info fs.FileInfo) error {
	if slices.ContainsFunc(p.parents, func(parent fs.FileInfo) bool { return os.SameFile(parent, info) }) {
		return noContentError{safetar.Refuse(h.Name, "a link to a directory that contains it")}
	}
	children, err := f.Readdirnames(safetar.MaxEntries + 1)
	if err != nil && err != io.EOF {
		return err
	}
	slices.Sort(children)
	h.Typeflag = tar.TypeDir
	err = p.writeHeader(h)
	p.parents = append(p.parents, info)
	for i := 0; err == nil && i < len(children); i++ {
		err = p.add(path.Join(h.Name, children[i]), source{from.root, path.Join(from.path, children[i])})
	}
	p.parents = p.parents[:len(p.parents)-1]
	return err
}

func (p *packer) addFile(h *tar.Header, f *os.File, info fs.FileInfo) (err error) {
	id, allocated := identify(info)
	first, again := p.stored[id]
	if again && !(p.Portable && p.takeSpare(info.Size())) {
		h.Typeflag, h.Linkname = tar.TypeLink, first
		return p.writeHeader(h)
	}
	h.Typeflag, h.Size = tar.TypeReg, info.Size()
	var extents []safetar.Extent
	if !again && allocated < h.Size {
		if extents, err = p.planHoles(h, f); err != nil {
			return err
		}
	}
	recorded, err := p.startEntry(h, allocatedBytes(h, extents))
	if err != nil {
		return err
	}
	if !again && id != (fileID{}) {
		p.stored[id] = h.Name
	}
	if p.tar == nil {
		return nil
	}
	if extents != nil {
		return p.writeSparse(recorded, f, extents)
	}
	if err := p.tar.WriteHeader(recorded); err != nil {
		return err
	}
	if p.survey != nil {
		p.tar = tar.NewWriter(p.out) // the old one waits for the content
		return p.survey.addFile(f, (h.Size+tarBlockBytes-1)/tarBlockBytes*tarBlockBytes)
	}
	return p.copyExtent(p.tar, h.Name, f, safetar.Extent{Length: h.Size})
}

// takeSpare reports whether n bytes that take no space in the directory fit in the
// archive without displacing a file that does.
func (p *packer) takeSpare(n int64) bool {
	if p.MaxBytes == 0 {
		return true
	}
	if p.spare == nil {
		p.spare = new(p.MaxBytes - p.count().allocated)
	}
	if n > *p.spare {
		return false
	}
	*p.spare -= n
	return true
}

// count measures the files without reading them.
func (p *packer) count() Stats {
	count := packer{PackOptions: p.PackOptions, root: p.root, spare: new(int64)}
	count.Unsafe, count.Lost, count.OuterLink = func(error) {}, nil, nil
	_ = count.walk() // the real walk meets the same error
	return count.used
}

// writeHeader writes an entry that has no content.
func (p *packer) writeHeader(h *tar.Header) error {
	if p.visit != nil {
		return p.visitOther(h)
	}
	recorded, err := p.startEntry(h, 0)
	if err != nil || p.tar == nil {
		return err
	}
	return p.tar.WriteHeader(recorded)
}

// startEntry counts an entry and returns the header to record. It starts a new chunk at some
// entries, chosen by name and size alone, so that a change to one file does not shift all later chunks.
func (p *packer) startEntry(h *tar.Header, allocated int64) (*tar.Header, error) {
	if err := p.used.add(h, allocated, p.MaxBytes); err != nil || p.tar == nil {
		return nil, err
	}
	recorded := *h
	if p.Rename != nil {
		if recorded.Name = p.Rename(h.Name); h.Typeflag == tar.TypeLink {
			recorded.Linkname = p.Rename(h.Linkname)
		}
	}
	sum := sha256.Sum256([]byte(h.Name))
	starts := int64(binary.BigEndian.Uint32(sum[:])%MaxChunkBytes) < allocated+512
	if p.AsSave {
		starts = p.segmentEnded || p.segments.StartsAt(h.Size)
		p.segmentEnded = p.segments.EndsAfter(recorded.Name, h.Size)
	}
	return &recorded, p.cutIf(starts)
}

func (p *packer) cutIf(wanted bool) error {
	if s, splits := p.out.(cutter); splits && wanted {
		return errors.Join(p.tar.Flush(), s.cut())
	}
	return nil
}
