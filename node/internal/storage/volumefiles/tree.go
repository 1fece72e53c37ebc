package volumefiles

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/safetar"
	"holdfast/node/internal/framework/pipeline"
)

const (
	blockBytes = 512 // of a tar
	// MaxTreeBytes bounds the memory of one Tree, which is enough for about 400,000 files.
	MaxTreeBytes = 128 << 20
	entryBytes   = 250 // of memory, besides the names
)

// Entry is a file, directory or link.
type Entry struct {
	Name    string
	Type    byte // of a tar
	Mode    int64
	Size    int64
	ModTime time.Time
	Link    string

	uid, gid int
	attrs    map[string]string // as PAX records
	sparse   bool

	data span
	// headerBytes precede data in its blob. It is 0 if the header has yet to be written.
	headerBytes int64
}

// IsDir reports whether the entry is a directory.
func (e Entry) IsDir() bool { return e.Type == tar.TypeDir }

// Tree is the files of one version. The zero value has none.
type Tree struct {
	entries     []Entry
	byName      map[string]int
	memoryBytes int64
}

func (t *Tree) add(e Entry) error {
	if t.byName == nil {
		t.byName = map[string]int{}
	}
	t.byName[e.Name] = len(t.entries)
	t.entries = append(t.entries, e)
	t.memoryBytes += int64(entryBytes + len(e.Name) + len(e.Link))
	for name, value := range e.attrs {
		t.memoryBytes += int64(entryBytes + len(name) + len(value))
	}
	if t.memoryBytes > MaxTreeBytes {
		return pipeline.Errorf(client.CodeTooLarge, "there are too many files to list or change them through the API: mount the volume in a task")
	}
	return nil
}

// Scan lists a tar. It reads only the chunks that have headers.
func Scan(store Store, chunks []blob.Chunk) (*Tree, error) {
	source := newContent(chunks)
	r := (&loader{store: store}).open(span{source, 0, source.size()})
	t := new(Tree)
	for start := int64(0); ; {
		rest := io.NewSectionReader(r, start, source.size()-start)
		h, err := tar.NewReader(rest).Next()
		if failure, ok := errors.AsType[readError](err); ok {
			return nil, failure.error
		}
		if err == io.EOF {
			return t, nil
		}
		if err != nil {
			return nil, invalid("not an uncompressed tar archive: %v", err)
		}
		e := entryOf(h)
		e.headerBytes, _ = rest.Seek(0, io.SeekCurrent) // cannot fail
		stored, known := storedBytes(h)
		if !known || stored > rest.Size()-e.headerBytes-padding(e.headerBytes+stored) {
			return nil, invalid("%.200q is cut short, or is in a sparse format that volumes do not have", h.Name)
		}
		e.data = span{source, start + e.headerBytes, start + e.headerBytes + stored}
		start = e.data.end + padding(e.data.end)
		if h.Typeflag == tar.TypeXGlobalHeader {
			continue
		}
		before := t.memoryBytes
		if err := t.add(e); err != nil {
			return nil, err
		}
		if err := store.Reserve(t.memoryBytes - before); err != nil {
			return nil, err
		}
	}
}

// entryOf copies the strings, which share their memory with all of the header's PAX records.
func entryOf(h *tar.Header) Entry {
	e := Entry{
		Name: strings.Clone(safetar.TrimName(h.Name)), Type: h.Typeflag, Mode: h.Mode & 0o7777, ModTime: h.ModTime, Link: strings.Clone(h.Linkname),
		uid: h.Uid, gid: h.Gid, sparse: safetar.Extents(h) != nil,
	}
	switch e.Type {
	case tar.TypeReg:
		e.Size = h.Size
	case tar.TypeLink:
		e.Link = safetar.TrimName(e.Link)
	}
	for record, value := range h.PAXRecords {
		if !strings.HasPrefix(record, "SCHILY.xattr.") {
			continue
		}
		if e.attrs == nil {
			e.attrs = map[string]string{}
		}
		e.attrs[strings.Clone(record)] = strings.Clone(value)
	}
	return e
}

// storedBytes returns how much content follows a header.
func storedBytes(h *tar.Header) (n int64, known bool) {
	if extents := safetar.Extents(h); extents != nil {
		for _, e := range extents {
			n += e.Length
		}
		return n, true
	}
	for record := range h.PAXRecords {
		if strings.HasPrefix(record, "GNU.sparse.") {
			return 0, false
		}
	}
	if h.Typeflag != tar.TypeReg {
		return 0, h.Typeflag != tar.TypeGNUSparse
	}
	return h.Size, true
}

func padding(size int64) int64 { return -size & (blockBytes - 1) }

func invalid(format string, args ...any) error {
	return pipeline.Errorf(client.CodeInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return pipeline.Errorf(client.CodeConflict, format, args...)
}

// CleanName turns a path, with or without a leading slash, into the name of an entry.
func CleanName(name string) (string, error) {
	clean := path.Clean(strings.TrimLeft(name, "/"))
	climbs := strings.Contains("/"+name+"/", "/../") // removing DIR/.. must not empty the volume
	if climbs || safetar.CheckName(clean) != nil || strings.ContainsRune(clean, 0) {
		return "", invalid("%.200q is not a path inside the volume", name)
	}
	return clean, nil
}

// find returns an entry as it is stored.
func (t *Tree) find(name string) (Entry, bool) {
	if name == "." {
		return Entry{Name: name, Type: tar.TypeDir, Mode: 0o755}, true
	}
	i, ok := t.byName[name]
	if !ok {
		return Entry{}, false
	}
	return t.entries[i], true
}

// resolve describes a hard link as the file that it is.
func (t *Tree) resolve(e Entry) Entry {
	if e.Type != tar.TypeLink {
		return e
	}
	file, _ := t.find(e.Link)
	file.Name = e.Name
	return file
}

// Stat describes an entry.
func (t *Tree) Stat(name string) (Entry, error) {
	e, ok := t.find(name)
	if !ok {
		return e, pipeline.Errorf(client.CodeNotFound, "the volume has no %.200q", name)
	}
	return t.resolve(e), nil
}

// List returns the entries up to a depth below a directory, sorted by name.
func (t *Tree) List(dir string, depth int) (list []Entry) {
	prefix := strings.TrimPrefix(dir+"/", "./")
	for _, e := range t.entries {
		if rest, below := strings.CutPrefix(e.Name, prefix); below && strings.Count(rest, "/") < depth {
			list = append(list, t.resolve(e))
		}
	}
	slices.SortFunc(list, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Open returns the content of a file in a tree that was scanned or stored.
func (t *Tree) Open(store Store, name string) (io.Reader, error) {
	e, err := t.Stat(name)
	if err != nil {
		return nil, err
	}
	if e.Type != tar.TypeReg {
		return nil, invalid("%.200q is not a regular file", name)
	}
	r := tar.NewReader((&loader{store: store}).open(e.whole())) // it fills holes
	_, err = r.Next()
	return r, err
}

// whole returns a stored entry with its header and padding.
func (e Entry) whole() span {
	return span{e.data.source, e.data.start - e.headerBytes, e.data.end + padding(e.data.end)}
}

func (e Entry) header() ([]byte, error) {
	if e.sparse {
		return nil, conflict("%.200q is a sparse file, whose header cannot be rewritten: mount the volume in a task", e.Name)
	}
	var b bytes.Buffer
	err := tar.NewWriter(&b).WriteHeader(&tar.Header{
		Name: e.Name, Typeflag: e.Type, Mode: e.Mode, Size: e.Size, ModTime: e.ModTime, Linkname: e.Link,
		Uid: e.uid, Gid: e.gid, PAXRecords: e.attrs, Format: tar.FormatPAX,
	})
	if err != nil {
		return nil, invalid("%.200q: %v", e.Name, err)
	}
	return b.Bytes(), nil
}

// write produces the tree's tar: new bytes go to w, and runs of stored ones to copySpan.
// It returns the entries as they lie in result unless that is nil, and the size.
func (t *Tree) write(w io.Writer, copySpan func(span) error, result *content) (placed []Entry, size int64, err error) {
	var run span
	emit := func(literal []byte, next span) {
		size += int64(len(literal)) + next.end - next.start
		if len(literal) == 0 && run.source == next.source && run.end == next.start {
			run.end = next.end
			return
		}
		if err == nil {
			err = copySpan(run)
		}
		if err == nil {
			_, err = w.Write(literal)
		}
		run = next
	}
	for _, e := range t.entries {
		start, stored := size, e.data.end-e.data.start
		if e.headerBytes > 0 {
			emit(nil, e.whole())
		} else {
			header, err := e.header()
			if err != nil {
				return nil, 0, err
			}
			e.headerBytes = int64(len(header))
			emit(header, e.data)
			emit(make([]byte, padding(stored)), span{})
		}
		if result == nil {
			continue
		}
		e.data = span{result, start + e.headerBytes, start + e.headerBytes + stored}
		placed = append(placed, e)
	}
	emit(make([]byte, 2*blockBytes), span{})
	return placed, size, err
}

// Size returns the size of the tree's tar, or why there can be none.
func (t *Tree) Size() (int64, error) {
	_, size, err := t.write(io.Discard, func(span) error { return nil }, nil)
	return size, err
}

// WriteTar writes the tree's tar.
func (t *Tree) WriteTar(store Store, w io.Writer) error {
	l := &loader{store: store}
	_, _, err := t.write(w, func(s span) error {
		_, err := io.Copy(w, l.open(s))
		return err
	}, nil)
	return err
}

// Save stores the tree's tar, and returns what Scan would for its chunks.
func (t *Tree) Save(store Store) (*Tree, []blob.Chunk, error) {
	cuts, err := t.cuts()
	if err != nil {
		return nil, nil, err
	}
	s := &splicer{loader: loader{store: store}, result: new(content), cuts: cuts}
	placed, _, err := t.write(s, s.splice, s.result)
	if err != nil {
		return nil, nil, err
	}
	if err := s.flush(); err != nil {
		return nil, nil, err
	}
	return &Tree{entries: placed, byName: t.byName, memoryBytes: t.memoryBytes}, s.result.chunks, nil
}
