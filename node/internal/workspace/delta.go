package workspace

import (
	"archive/tar"
	"bytes"
	"cmp"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/node/internal/blobs"
)

// A save that differs little from one that the node has unpacked is not unpacked again.
// That layer becomes the copy's base, and the chunks that differ go into its volume.

const (
	maxDeltaBytes = 16 << 20 // it is held in memory
	// These bound the indexes of a node, which are only in memory.
	maxIndexes    = 16
	maxIndexBytes = 16 << 20
)

// layerIndex says which entries of a layer came from which chunks. It never changes once complete.
type layerIndex struct {
	name    string
	reader  string // who has been given all of the layer; see origin.Reader
	entries map[string]indexEntry
	groups  []chunkGroup
	bytes   int // of memory, roughly; over maxIndexBytes if the index is unusable
}

type indexEntry struct {
	kind  byte
	mode  fs.FileMode
	group int
	link  string // a hard link's target
}

// chunkGroup is a run of chunks that holds whole entries. The last has the end of the tar.
type chunkGroup []string

func indexEntryOf(h *tar.Header, group int) indexEntry {
	e := indexEntry{kind: h.Typeflag, mode: h.FileInfo().Mode() & (fs.ModePerm | fs.ModeSticky), group: group}
	if h.Typeflag == tar.TypeLink {
		e.link = h.Linkname
	}
	return e
}

// isTop reports whether a name is /work or the root, which saves have no entry for.
func isTop(name string) bool { return name == "." || name+"/" == SystemPrefix }

type countingReader struct {
	io.Reader
	n int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n += int64(n)
	return n, err
}

// unpack restores a save into an empty layer, and fills the index.
func (x *layerIndex) unpack(layer *os.Root, parts []blobs.Part, save io.Reader, maxBytes int64) error {
	r, group, end := &countingReader{Reader: save}, chunkGroup{}, int64(0)
	x.entries = map[string]indexEntry{}
	err := restore(layer, r, maxBytes, true, func(h *tar.Header) {
		_, again := x.entries[h.Name]
		if x.bytes += 100 + len(h.Name) + len(h.Linkname); again || isTop(h.Name) || !isTop(path.Dir(h.Name)) && x.entries[path.Dir(h.Name)].kind != tar.TypeDir {
			x.bytes += maxIndexBytes // another program wrote this tar
		}
		if x.bytes > maxIndexBytes {
			return
		}
		x.entries[h.Name] = indexEntryOf(h, len(x.groups))
		for offset := r.n + -r.n&(blockBytes-1); len(parts) > 0 && end+parts[0].Size <= offset; parts = parts[1:] {
			if group, end = append(group, parts[0].Digest), end+parts[0].Size; end == offset {
				x.groups, group = append(x.groups, group), nil
			}
		}
	})
	for _, p := range parts {
		group = append(group, p.Digest)
	}
	x.groups = append(x.groups, group)
	return err
}

// remember keeps a new layer's index. The caller holds mu.
func (d *disk) remember(x *layerIndex) {
	if x.bytes > maxIndexBytes {
		return
	}
	d.indexes = slices.Insert(d.indexes[:min(len(d.indexes), maxIndexes-1)], 0, x)
	total := 0
	d.indexes = slices.DeleteFunc(d.indexes, func(x *layerIndex) bool { total += x.bytes; return total > maxIndexBytes })
}

// delta is how a save differs from a layer.
type delta struct {
	base  *layerIndex
	kept  []bool         // by group
	runs  [][]blobs.Part // the save's other chunks
	bytes int64          // of those

	archive []byte                // the runs
	entries map[string]indexEntry // in archive
	removed []string              // the topmost names that the save lacks
}

func (x *layerIndex) compare(parts []blobs.Part) *delta {
	d, starts := &delta{base: x, kept: make([]bool, len(x.groups))}, map[string]int{}
	for i, group := range x.groups {
		if len(group) > 0 {
			starts[group[0]] = i
		}
	}
	for inRun := false; len(parts) > 0; {
		i, ok := starts[parts[0].Digest]
		n := min(len(x.groups[i]), len(parts))
		if ok && !d.kept[i] && (i == len(x.groups)-1) == (n == len(parts)) &&
			slices.EqualFunc(x.groups[i], parts[:n], func(digest string, p blobs.Part) bool { return digest == p.Digest }) {
			d.kept[i], parts, inRun = true, parts[n:], false
			continue
		}
		if !inRun {
			d.runs, inRun = append(d.runs, nil), true
		}
		last := &d.runs[len(d.runs)-1]
		*last, d.bytes, parts = append(*last, parts[0]), d.bytes+parts[0].Size, parts[1:]
	}
	return d
}

// nearest returns the smallest delta of at most limit bytes, or nil.
//
// A base still holds the files that the delta hides, so only a layer that was unpacked
// for the same reader qualifies.
func (d *disk) nearest(reader string, parts []blobs.Part, limit int64) (best *delta) {
	d.mu.Lock()
	indexes := slices.Clone(d.indexes)
	d.mu.Unlock()
	for _, x := range indexes {
		if reader == "" || x.reader != reader || !exists(d.layer(x.name)) {
			continue
		}
		if c := x.compare(parts); c.bytes <= limit {
			best, limit = c, c.bytes
		}
	}
	return best
}

// load reads the runs, and reports whether an upper layer can express the delta.
func (d *delta) load(fetch func([]blobs.Part) io.Reader, writable bool) bool {
	d.archive, d.entries = make([]byte, d.bytes), map[string]indexEntry{}
	rest := d.archive
	for i, parts := range d.runs {
		var size int64
		for _, p := range parts {
			size += p.Size
		}
		if _, err := io.ReadFull(fetch(parts), rest[:size]); err != nil || !d.parse(rest[:size], i == len(d.runs)-1 && !d.kept[len(d.kept)-1]) {
			return false
		}
		rest = rest[size:]
	}
	return d.plan(writable)
}

// parse reports whether a run consists of whole entries, and ends the tar only if it is last.
func (d *delta) parse(run []byte, last bool) bool {
	r := bytes.NewReader(run)
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if err != nil {
			return err == io.EOF && len(run)%blockBytes == 0 && (last || r.Len() == 0)
		}
		if _, again := d.entries[h.Name]; again || path.Clean(h.Name) != h.Name || !filepath.IsLocal(h.Name) || isTop(h.Name) {
			return false
		}
		d.entries[h.Name] = indexEntryOf(h, 0)
	}
}

// lookup returns an entry of the save.
func (d *delta) lookup(name string) (indexEntry, bool) {
	if e, ok := d.entries[name]; ok {
		return e, true
	}
	e, ok := d.base.entries[name]
	return e, ok && d.kept[e.group]
}

func (d *delta) hasDir(name string) bool {
	e, ok := d.lookup(name)
	return isTop(name) || ok && e.kind == tar.TypeDir
}

// plan sets removed. It refuses what would take more than files, directories and whiteouts of the base's names.
func (d *delta) plan(writable bool) bool {
	reserved := func(name string) bool { return blob.Within(name, systemDir) && !strings.HasPrefix(name, SystemPrefix) }
	marker := func(name string) bool {
		return strings.HasPrefix(name, SystemPrefix) && strings.HasPrefix(path.Base(name), whiteoutPrefix)
	}
	for name, e := range d.entries {
		old, had := d.base.entries[name]
		_, linked := d.entries[e.link]
		if reserved(name) || !had && marker(name) || !d.hasDir(path.Dir(name)) || e.link != "" && !linked ||
			had && (d.kept[old.group] || (old.kind == tar.TypeDir) != (e.kind == tar.TypeDir)) {
			return false
		}
	}
	for name, old := range d.base.entries {
		if d.kept[old.group] {
			if !d.hasDir(path.Dir(name)) || old.link != "" && !d.kept[d.base.entries[old.link].group] {
				return false
			}
		} else if _, stays := d.entries[name]; !stays {
			if reserved(name) || marker(name) || writable && strings.HasPrefix(name, SystemPrefix) { // the image's file would have to show
				return false
			}
			if d.hasDir(path.Dir(name)) {
				d.removed = append(d.removed, name)
			}
		}
	}
	return true
}

// layerPath returns where an entry of a save lies in a layer.
func layerPath(name string) string {
	if rest, system := strings.CutPrefix(name, SystemPrefix); system {
		return rest
	}
	return path.Join(workName, name)
}

// apply writes the delta into an empty upper layer.
func (d *delta) apply(upper *os.Root, maxBytes int64) error {
	err := restore(upper, bytes.NewReader(d.archive), maxBytes, false, nil) // the base has all its markers
	for i := 0; err == nil && i < len(d.removed); i++ {
		dir, name := path.Split(layerPath(d.removed[i]))
		if err = blob.MakeDirs(upper, path.Clean(dir)); err == nil {
			err = inDir(upper, path.Clean(dir), func(dir *os.File) error { return unix.Mknodat(int(dir.Fd()), name, unix.S_IFCHR, 0) })
		}
	}
	done := map[string]bool{}
	for _, name := range slices.AppendSeq(d.removed, maps.Keys(d.entries)) { // their parents hide those of the base
		for dir := path.Dir(name); !isTop(dir) && !done[dir]; dir = path.Dir(dir) {
			e, _ := d.lookup(dir)
			done[dir], err = true, cmp.Or(err, upper.Chmod(layerPath(dir), e.mode|0o700))
		}
	}
	return err
}
