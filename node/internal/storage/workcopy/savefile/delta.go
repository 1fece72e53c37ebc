package savefile

import (
	"archive/tar"
	"bytes"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

// Delta is how a save differs from one that has been unpacked as a base layer. Applied
// to an empty upper layer, it makes the two layers together equal the save.
//
// The base still holds the files that the delta hides. So it may serve only someone
// who may read all of it.
type Delta struct {
	Bytes int64 // of the chunks that the base lacks

	base *Index
	kept []bool         // by the base's groups
	runs [][]blob.Chunk // the save's other chunks

	archive func() io.Reader      // the content of the runs
	entries map[string]indexEntry // in archive
	removed []string              // the topmost names that the save lacks
}

// Compare returns the delta to the save that consists of these chunks.
func (x *Index) Compare(chunks []blob.Chunk) *Delta {
	d := &Delta{base: x, kept: make([]bool, len(x.groups))}
	groupByStart := map[string]int{}
	for i, group := range x.groups {
		if len(group) > 0 {
			groupByStart[group[0]] = i
		}
	}
	inRun := false
	for len(chunks) > 0 {
		i, ok := groupByStart[chunks[0].Digest]
		if ok && !d.kept[i] && x.groupStarts(i, chunks) {
			d.kept[i] = true
			chunks = chunks[len(x.groups[i]):]
			inRun = false
			continue
		}
		if !inRun {
			d.runs = append(d.runs, nil)
			inRun = true
		}
		last := len(d.runs) - 1
		d.runs[last] = append(d.runs[last], chunks[0])
		d.Bytes += chunks[0].Size
		chunks = chunks[1:]
	}
	return d
}

// groupStarts reports whether the rest of a save starts with a group, which is last in both or in neither.
func (x *Index) groupStarts(i int, rest []blob.Chunk) bool {
	group := x.groups[i]
	if len(group) > len(rest) || (i == len(x.groups)-1) != (len(group) == len(rest)) {
		return false
	}
	return slices.EqualFunc(group, rest[:len(group)], func(digest string, c blob.Chunk) bool { return digest == c.Digest })
}

// MaxHeldDeltaBytes is the largest delta that is kept in memory. A larger one is read twice.
const MaxHeldDeltaBytes = 16 << 20

// Load reads the delta, and reports whether an upper layer can express it. After a failure to
// read, unpacking the whole save reports the cause.
func (d *Delta) Load(read func([]blob.Chunk) io.Reader, writable bool) bool {
	d.entries = map[string]indexEntry{}
	var held bytes.Buffer
	holds := d.Bytes <= MaxHeldDeltaBytes
	d.archive = func() io.Reader { return read(slices.Concat(d.runs...)) }
	if holds {
		held.Grow(int(d.Bytes))
		d.archive = func() io.Reader { return bytes.NewReader(held.Bytes()) }
	}
	for i, run := range d.runs {
		_, size := blob.Sum(run)
		content := read(run)
		if holds {
			content = io.TeeReader(content, &held)
		}
		endsSave := i == len(d.runs)-1 && !d.kept[len(d.kept)-1]
		if whole := d.parse(&io.LimitedReader{R: content, N: size}, endsSave); !whole || size%blockBytes != 0 {
			return false
		}
	}
	return d.addsOnlyFiles() && d.findRemoved(writable)
}

// Removes reports whether the base of a loaded delta has names that the save lacks.
func (d *Delta) Removes() bool { return len(d.removed) > 0 }

// parse reports whether a run consists of whole entries, and ends the tar only if it ends the save.
func (d *Delta) parse(run *io.LimitedReader, endsSave bool) bool {
	archive := tar.NewReader(run)
	for {
		h, err := archive.Next()
		if err == io.EOF && endsSave {
			_, _ = io.Copy(io.Discard, run) // after an error, some of the run is left
		}
		if err != nil {
			return err == io.EOF && run.N == 0
		}
		name := h.Name
		if _, repeated := d.entries[name]; repeated || safetar.CheckName(name) != nil || layerPath(name) == "" {
			return false
		}
		d.entries[name] = indexEntryOf(h, 0)
	}
}

// hasDir reports whether the save has a directory.
func (d *Delta) hasDir(name string) bool {
	e, ok := d.entries[name]
	if !ok {
		e, ok = d.base.entries[name]
		ok = ok && d.kept[e.group]
	}
	return isTop(name) || ok && e.kind == tar.TypeDir
}

func isEscaped(name string) bool { return blob.Within(name, systemDir) && !isSystem(name) }

// addsOnlyFiles reports whether each of the delta's entries can simply lie over the base.
func (d *Delta) addsOnlyFiles() bool {
	for name, e := range d.entries {
		old, replaces := d.base.entries[name]
		_, hasTarget := d.entries[e.hardLink]
		switch {
		case isEscaped(name) || !d.hasDir(path.Dir(name)):
			return false
		case e.hardLink != "" && !hasTarget:
			return false
		case replaces && e.kind == tar.TypeFifo && old.kind != tar.TypeFifo: // with SkipFIFOs, the old file would show
			return false
		case !replaces && isMarker(name):
			return false
		case replaces && (d.kept[old.group] || (old.kind == tar.TypeDir) != (e.kind == tar.TypeDir)):
			return false
		}
	}
	return true
}

// findRemoved sets removed, and reports whether whiteouts can express that.
func (d *Delta) findRemoved(writable bool) bool {
	for name, old := range d.base.entries {
		if d.kept[old.group] {
			if !d.hasDir(path.Dir(name)) || old.hardLink != "" && !d.kept[d.base.entries[old.hardLink].group] {
				return false
			}
			continue
		}
		if _, stays := d.entries[name]; stays {
			continue
		}
		if isEscaped(name) || isMarker(name) || writable && isSystem(name) { // the image's file would have to show
			return false
		}
		if d.hasDir(path.Dir(name)) {
			d.removed = append(d.removed, name)
		}
	}
	return true
}

// Apply writes a loaded delta into an empty upper layer.
func (d *Delta) Apply(upper, base *os.File, o UnpackOptions) error {
	o.Overlay = false // the base has all the markers
	u := newUnpacker(upper, o)
	defer u.close()
	if err := u.enter(WorkDir); err != nil {
		return err
	}
	for _, name := range d.removed {
		target := layerPath(name)
		if err := u.enter(path.Dir(target)); err != nil {
			return err
		}
		if err := u.addWhiteout(path.Base(target)); err != nil {
			return pathError("hide", target, err)
		}
	}
	if err := u.extract(d.archive()); err != nil {
		return err
	}
	// The parents that were created on the way hide those of the base.
	done := map[string]bool{}
	for _, name := range slices.AppendSeq(d.removed, maps.Keys(d.entries)) {
		for dir := path.Dir(name); !isTop(dir) && !done[dir]; dir = path.Dir(dir) {
			done[dir] = true
			if _, inDelta := d.entries[dir]; inDelta {
				continue
			}
			if err := u.copyDirMetadata(base, layerPath(dir)); err != nil {
				return pathError("restore", dir, err)
			}
		}
	}
	return nil
}

func (u *unpacker) copyDirMetadata(from *os.File, dir string) error {
	fd, err := openBeneath(fdOf(from), dir, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	stat := fileStatOf(&st)
	m := stat.metadata()
	if m.attrs, err = userAttrs(fd); err != nil {
		return err
	}
	if err := u.enter(dir); err != nil {
		return err
	}
	if err := m.setOn(u.dir, u.Owners); err != nil {
		return err
	}
	return m.setTime(u.dir, ".")
}
