package workspace

import (
	"archive/tar"
	"errors"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A save is a tar of /work. All other files that the workspace has changed lie below
// SystemPrefix, as in a layer of an OCI image.
const (
	systemDir = ".holdfast-system"
	// SystemPrefix starts the names of a save's entries from outside /work.
	SystemPrefix = systemDir + "/root/"
	// escapedName stands for a file of that name in /work, as after unpacking a save there.
	escapedName = systemDir + "/work"

	whiteoutPrefix = ".wh."
	opaqueMarker   = ".wh..wh..opq"
	opaqueAttr     = "trusted.overlay.opaque"
	redirectAttr   = "trusted.overlay.redirect"

	workName = "work"

	// These bound the memory for names, and stay below what blob.Extract accepts.
	longNameBytes     = 4000 // one system call takes no more
	maxNameBytes      = 32 << 10
	maxLongNamesBytes = 8 << 20 // in all
	maxDepth          = 2000
)

// The layers of a workspace's files, from the top.
const (
	upperLayer = iota
	baseLayer
	imageLayer
	layerCount
)

// entry is one file of a save.
type entry struct {
	name  string // in the archive
	kind  byte   // a tar type
	link  string
	layer int
	path  string // in the layer; "" for a whiteout
	stat  unix.Stat_t
}

// directory is one directory of the merged layers.
type directory struct {
	name  string             // in the archive
	paths [layerCount]string // in each layer; "" if that does not contribute
	top   int                // the layer in which its parent found it
	whole bool               // save all of it, and not only how it differs from the image
}

// walker merges the layers as overlayfs does, so that it needs no sandbox. The sandbox
// may change the upper layer meanwhile, so no path is resolved through a link.
type walker struct {
	layers    [layerCount]*os.File // nil if absent
	writable  bool                 // there is an image to hide files of
	visit     func(*entry) error
	skip      func(e *entry, why string)
	longNames int // their bytes so far
}

func (w *walker) open(layer int, name string, flags uint64) (*os.File, error) {
	if w.layers[layer] == nil || name == "" {
		return nil, os.ErrNotExist
	}
	how := unix.OpenHow{Flags: flags | unix.O_CLOEXEC | unix.O_NOATIME, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
	fd, err := openLong(int(w.layers[layer].Fd()), name, &how)
	switch err {
	case nil:
		return os.NewFile(uintptr(fd), name), nil
	case unix.ENOTDIR, unix.ELOOP, unix.ENXIO: // it has been replaced
		err = unix.ENOENT
	}
	return nil, &os.PathError{Op: "open", Path: name, Err: err}
}

// openLong is openat2 for a name of any length.
func openLong(dir int, name string, how *unix.OpenHow) (int, error) {
	if len(name) <= longNameBytes {
		return unix.Openat2(dir, name, how)
	}
	cut := strings.LastIndexByte(name[:longNameBytes], '/')
	dir, err := unix.Openat2(dir, name[:max(cut, 0)], &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: how.Resolve})
	if err != nil {
		return -1, err
	}
	defer unix.Close(dir)
	return openLong(dir, name[cut+1:], how)
}

// admits reports whether the save has space for a name.
func (w *walker) admits(name string) bool {
	if len(name) <= longNameBytes {
		return true
	}
	if len(name) > min(maxNameBytes, maxLongNamesBytes-w.longNames) || strings.Count(name, "/") > maxDepth {
		return false
	}
	w.longNames += len(name)
	return true
}

func attribute(f *os.File, name string) string {
	var buf [unix.PathMax]byte
	n, _ := unix.Fgetxattr(int(f.Fd()), name, buf[:]) // most directories have none
	return string(buf[:max(n, 0)])
}

func (w *walker) walk() error {
	if err := w.walkDir(directory{name: ".", paths: [layerCount]string{workName, workName, workName}, top: -1, whole: true}); err != nil {
		return err
	}
	return w.walkDir(directory{name: path.Clean(SystemPrefix), paths: [layerCount]string{".", ".", "."}, top: -1})
}

func (w *walker) walkDir(d directory) error {
	entries, err := w.list(&d)
	for i := 0; err == nil && i < len(entries); i++ {
		e := &entries[i]
		if err = w.visit(e); err != nil || e.kind != tar.TypeDir {
			continue
		}
		child := directory{name: e.name, top: e.layer, whole: d.whole}
		for layer := e.layer; layer < layerCount; layer++ {
			if d.paths[layer] != "" {
				child.paths[layer] = path.Join(d.paths[layer], path.Base(e.path))
			}
		}
		err = w.walkDir(child)
	}
	return err
}

// list returns a directory's entries by name, and corrects d by its attributes.
func (w *walker) list(d *directory) (entries []entry, err error) {
	seen, wasWhole := map[string]bool{}, d.whole
	for layer := range layerCount {
		if layer == imageLayer && !d.whole {
			break
		}
		f, err := w.open(layer, d.paths[layer], unix.O_DIRECTORY)
		if errors.Is(err, os.ErrNotExist) && layer == d.top {
			return nil, nil // it has just been removed, and must not reveal what it hid
		} else if errors.Is(err, os.ErrNotExist) {
			d.paths[layer] = ""
			continue
		} else if err != nil {
			return nil, err
		}
		w.followAttributes(d, layer, f)
		entries, err = w.read(d, layer, f, seen, entries)
		if f.Close(); err != nil {
			return nil, err
		}
	}
	if d.whole || !w.writable {
		entries = slices.DeleteFunc(entries, func(e entry) bool { return e.path == "" })
	}
	if d.whole && !wasWhole && w.writable {
		entries = append(entries, entry{name: path.Join(d.name, opaqueMarker), kind: tar.TypeReg})
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })
	return entries, nil
}

// followAttributes applies what makes a directory replace the lower ones of its name.
func (w *walker) followAttributes(d *directory, layer int, f *os.File) {
	if layer == imageLayer || !w.writable && (layer == baseLayer || w.layers[baseLayer] == nil) {
		return
	}
	if attribute(f, opaqueAttr) == "y" {
		clear(d.paths[layer+1:])
		d.whole = true
		return
	}
	if layer != upperLayer {
		return
	}
	from := attribute(f, redirectAttr)
	if from == "" {
		return
	}
	d.whole = true
	for lower := baseLayer; lower < layerCount; lower++ {
		if path.IsAbs(from) {
			d.paths[lower] = path.Clean(from[1:])
		} else if d.paths[lower] != "" {
			d.paths[lower] = path.Join(path.Dir(d.paths[lower]), from)
		}
	}
	for parent := path.Dir(d.paths[baseLayer]); parent != "."; parent = path.Dir(parent) {
		if f, err := w.open(baseLayer, parent, unix.O_DIRECTORY); err == nil {
			if attribute(f, opaqueAttr) == "y" {
				d.paths[imageLayer] = ""
			}
			f.Close()
		}
	}
}

// read adds the entries of one layer's directory that no higher layer hides.
func (w *walker) read(d *directory, layer int, f *os.File, seen map[string]bool, entries []entry) ([]entry, error) {
	names, err := f.Readdirnames(-1)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	fd, dir, system := int(f.Fd()), d.paths[layer], strings.HasPrefix(d.name+"/", SystemPrefix)
	entries = slices.Grow(entries, len(names))
	for _, name := range names {
		if seen[name] || dir == "." && name == workName {
			continue
		}
		e := entry{name: join(d.name, name), layer: layer, path: join(dir, name)}
		if err := unix.Fstatat(fd, name, &e.stat, unix.AT_SYMLINK_NOFOLLOW); err == unix.ENOENT {
			continue
		} else if err != nil {
			return nil, &os.PathError{Op: "stat", Path: e.path, Err: err}
		}
		if seen[name] = true; e.name == systemDir {
			e.name = escapedName
		}
		switch kind := e.stat.Mode & unix.S_IFMT; {
		case !w.admits(e.name):
			w.skip(&e, "the path is too long")
			continue
		case system && strings.HasPrefix(name, whiteoutPrefix):
			w.skip(&e, "the name is reserved")
			continue
		case kind == unix.S_IFREG:
			e.kind = tar.TypeReg
		case kind == unix.S_IFDIR:
			e.kind = tar.TypeDir
		case kind == unix.S_IFLNK:
			var target [unix.PathMax]byte
			n, err := unix.Readlinkat(fd, name, target[:])
			if err != nil {
				continue // it has been replaced
			}
			e.kind, e.link = tar.TypeSymlink, string(target[:n])
		case kind == unix.S_IFCHR:
			e = entry{name: join(d.name, whiteoutPrefix+name), kind: tar.TypeReg}
		default:
			continue // sockets and FIFOs mean nothing without their processes
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// join is path.Join for a clean directory and a name.
func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}
