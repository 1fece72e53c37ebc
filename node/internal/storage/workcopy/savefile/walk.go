package savefile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/internal/safetar"
	"holdfast/sandbox/nested"
)

// These bound the names that are longer than syscallNameBytes, and stay below what
// Unpack accepts.
const (
	maxNameBytes      = 32 << 10
	maxLongNamesBytes = 8 << 20 // in all
	maxDepth          = 2000
)

var errTooManyFiles = fmt.Errorf("the workspace has more than %d files: delete some", safetar.MaxEntries)

// The layers of a workspace's files, from the top.
const (
	upperLayer = iota
	baseLayer
	imageLayer
	layerCount
)

// child is a name in a directory of the merged layers.
type child struct {
	name  string // in the archive, below its directory
	file  string // in the layer, below its directory; "" for a marker
	kind  byte   // a tar type
	layer uint8
	stat  fileStat
}

// entry is one file of a save.
type entry struct {
	child
	parent      *directory
	archiveName string
	layerPath   string // "" for a marker
	hardLink    string // the archiveName of an earlier entry
}

// location is a name in the archive that shares its memory with the others in its directory.
type location struct {
	parent *location // nil at the top
	name   string
}

func (l *location) String() string {
	var names []string
	for ; l != nil; l = l.parent {
		if l.name != "." {
			names = append(names, l.name)
		}
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// directory is one directory of the merged layers.
type directory struct {
	name     string // in the archive
	location *location
	paths    [layerCount]string // in each layer; "" if that does not contribute
	foundIn  int                // the layer in which its parent has it; -1 at the top
	whole    bool               // save all of it, and not only how it differs from the image
	nested   bool               // it lies in a live directory of package nested
}

// walker merges the layers as overlayfs does, so that it needs no sandbox. The sandbox
// controls the upper layer, so no path is resolved through a link.
type walker struct {
	layers   [layerCount]*os.File // nil if absent
	writable bool                 // there is an image to hide files of
	listings *Listings            // may be nil
	skipTmp  bool
	rootOnly bool
	visit    func(*entry) error
	skip     func(e *entry, why string)

	longNameBytes int // so far
	listed        int // names so far
}

// open returns a descriptor, or an error that wraps fs.ErrNotExist if the file has been replaced.
func (w *walker) open(layer int, name string, flags uint64) (int, error) {
	if w.layers[layer] == nil || name == "" {
		return -1, fs.ErrNotExist
	}
	if flags&unix.O_PATH == 0 {
		flags |= unix.O_NOATIME | unix.O_NONBLOCK // it may be a FIFO by now
	}
	fd, err := openBeneath(fdOf(w.layers[layer]), name, flags)
	if err == unix.ENOTDIR || err == unix.ELOOP || err == unix.ENXIO {
		err = unix.ENOENT
	}
	return fd, pathError("open", name, err)
}

// admits reports whether the save has space for a name.
func (w *walker) admits(name string) bool {
	if len(name) <= syscallNameBytes {
		return true
	}
	if len(name) > min(maxNameBytes, maxLongNamesBytes-w.longNameBytes) || strings.Count(name, "/") > maxDepth {
		return false
	}
	w.longNameBytes += len(name)
	return true
}

// walk visits /work and then the rest, each directory before its content.
func (w *walker) walk() error {
	top := func(name, inLayers string) *directory {
		return &directory{name: name, location: &location{name: name}, paths: [layerCount]string{inLayers, inLayers, inLayers}, foundIn: -1}
	}
	work := top(".", WorkDir)
	work.whole = true
	var err error
	if w.rootOnly {
		err = w.visit(&entry{child: child{name: rootOnlyName, kind: tar.TypeReg}, parent: work, archiveName: rootOnlyName})
	} else {
		err = w.walkDir(work)
	}
	if err != nil {
		return err
	}
	return w.walkDir(top(path.Clean(SystemPrefix), "."))
}

func (w *walker) walkDir(d *directory) error {
	children, err := w.list(d)
	if err != nil {
		return err
	}
	for _, c := range children {
		e := entry{child: c, parent: d, archiveName: join(d.name, c.name)}
		if c.file != "" {
			e.layerPath = join(d.paths[c.layer], c.file)
		}
		if !w.admits(e.archiveName) {
			w.skip(&e, "the path is too long")
			continue
		}
		if len(c.name) > unix.NAME_MAX && d.nested {
			w.skip(&e, "the name is too long for a container's deleted file")
			continue
		}
		if c.file != "" && (isMarker(e.archiveName) || d.nested && strings.HasPrefix(c.name, nested.WhiteoutPrefix)) {
			w.skip(&e, "the name is reserved")
			continue
		}
		if err := w.visit(&e); err != nil {
			return err
		}
		if c.kind != tar.TypeDir {
			continue
		}
		if err := w.walkDir(subdirectory(&e)); err != nil {
			return err
		}
	}
	return nil
}

func subdirectory(e *entry) *directory {
	d := &directory{name: e.archiveName, location: &location{e.parent.location, e.name}, foundIn: int(e.layer), whole: e.parent.whole, nested: e.parent.nested}
	for layer := d.foundIn; layer < layerCount; layer++ {
		if parent := e.parent.paths[layer]; parent != "" {
			d.paths[layer] = join(parent, e.file)
		}
	}
	return d
}

// list returns a directory's children by name, and corrects d by its attributes.
func (w *walker) list(d *directory) (children []child, err error) {
	seen := map[string]bool{}
	parentIsWhole := d.whole
	for layer := range layerCount {
		if layer == imageLayer && !d.whole {
			break
		}
		fd, err := w.open(layer, d.paths[layer], unix.O_DIRECTORY)
		switch missing := errors.Is(err, fs.ErrNotExist); {
		case missing && layer == d.foundIn:
			return nil, nil // it has just been removed, and must not reveal what it hid
		case missing:
			d.paths[layer] = ""
			continue
		case err != nil:
			return nil, err
		}
		w.followAttributes(d, layer, fd)
		if d.nested && attribute(fd, nested.OpaqueAttr) == "y" {
			children = append(children, child{name: nested.OpaqueName, kind: tar.TypeReg})
		}
		children, err = w.read(d, layer, fd, seen, children)
		unix.Close(fd)
		if err != nil {
			return nil, err
		}
	}
	if (d.whole || !w.writable) && !d.nested {
		children = slices.DeleteFunc(children, func(c child) bool { return c.file == "" })
	}
	if d.whole && !parentIsWhole && w.writable {
		children = append(children, child{name: safetar.OpaqueWhiteout, kind: tar.TypeReg})
	}
	slices.SortFunc(children, func(a, b child) int { return strings.Compare(a.name, b.name) })
	return children, nil
}

// followAttributes applies what makes a directory replace the lower ones of its name.
func (w *walker) followAttributes(d *directory, layer, fd int) {
	if layer == imageLayer || !w.writable && (layer == baseLayer || w.layers[baseLayer] == nil) {
		return // no layer lies below
	}
	if attribute(fd, opaqueAttr) == "y" {
		clear(d.paths[layer+1:])
		d.nested = d.nested || layer == upperLayer && nested.IsLive(fd)
		d.whole = true
		return
	}
	if layer != upperLayer {
		return
	}
	renamedFrom := attribute(fd, redirectAttr)
	if renamedFrom == "" {
		return
	}
	d.whole = true
	for lower := baseLayer; lower < layerCount; lower++ {
		if path.IsAbs(renamedFrom) {
			d.paths[lower] = path.Clean(renamedFrom[1:])
		} else if d.paths[lower] != "" {
			d.paths[lower] = path.Join(path.Dir(d.paths[lower]), renamedFrom)
		}
	}
	if w.hasOpaqueParent(d.paths[baseLayer]) {
		d.paths[imageLayer] = ""
	}
}

// hasOpaqueParent reports whether the base layer hides the image's file of this name.
func (w *walker) hasOpaqueParent(name string) bool {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		fd, err := w.open(baseLayer, parent, unix.O_DIRECTORY)
		if err != nil {
			continue
		}
		opaque := attribute(fd, opaqueAttr) == "y"
		unix.Close(fd)
		if opaque {
			return true
		}
	}
	return false
}

// read adds the children in one layer's directory that no higher layer hides.
func (w *walker) read(d *directory, layer, fd int, seen map[string]bool, children []child) ([]child, error) {
	files, err := w.filesIn(layer, fd)
	if errors.Is(err, errTooManyFiles) {
		return nil, err
	}
	if err != nil {
		return nil, pathError("list", d.paths[layer], err)
	}
	w.listed += len(files)
	children = slices.Grow(children, len(files))
	for _, file := range files {
		name := file.name
		leftOut := d.paths[layer] == "." && (name == WorkDir && !w.rootOnly || name == "tmp" && w.skipTmp)
		if seen[name] || leftOut {
			continue
		}
		seen[name] = true
		c := child{name: name, file: name, layer: uint8(layer), stat: file.stat}
		if d.name == "." && name == systemDir {
			c.name = escapedName
		}
		switch file.stat.mode & unix.S_IFMT {
		case unix.S_IFREG:
			c.kind = tar.TypeReg
		case unix.S_IFDIR:
			c.kind = tar.TypeDir
		case unix.S_IFLNK:
			c.kind = tar.TypeSymlink
		case unix.S_IFIFO:
			c.kind = tar.TypeFifo
		case unix.S_IFCHR:
			c = child{name: safetar.WhiteoutPrefix + name, kind: tar.TypeReg}
			if d.nested {
				c.name = nested.WhiteoutPrefix + name
			}
		default:
			continue // a socket means nothing without its process
		}
		children = append(children, c)
	}
	return children, nil
}

func (w *walker) filesIn(layer, fd int) ([]listedFile, error) {
	limit := 2*safetar.MaxEntries - w.listed // a lower layer may repeat them
	if layer == baseLayer && w.listings != nil {
		return w.listings.read(w.layers[layer], fd, limit)
	}
	return readFiles(fd, limit)
}

// readNames lists a directory of at most limit names.
func readNames(fd, limit int) (names []string, err error) {
	var buf [8 << 10]byte
	for {
		n, err := unix.Getdents(fd, buf[:])
		if err == unix.EINTR {
			continue
		}
		if err == unix.ENOENT || err == nil && n == 0 {
			return names, nil
		}
		if err != nil {
			return nil, os.NewSyscallError("getdents", err)
		}
		_, _, names = unix.ParseDirent(buf[:n], -1, names)
		if len(names) > limit {
			return nil, errTooManyFiles
		}
	}
}

// join is path.Join for a clean directory and a name.
func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}
