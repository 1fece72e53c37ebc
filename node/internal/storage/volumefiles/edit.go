package volumefiles

import (
	"archive/tar"
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
	"holdfast/node/internal/storage/workcopy/savefile"
)

// reservedName starts the entries of a save that are not the user's files.
var reservedName, _, _ = strings.Cut(savefile.SystemPrefix, "/")

// keep returns the tree with only some entries. A hard link takes the place of its file if that goes.
func (t *Tree) keep(wanted func(Entry) bool) (*Tree, error) {
	next := new(Tree)
	heirs := map[string]string{}
	for _, e := range t.entries {
		if !wanted(e) {
			continue
		}
		if _, hasFile := next.find(e.Link); e.Type == tar.TypeLink && !hasFile {
			if heir := heirs[e.Link]; heir != "" {
				e.Link = heir
			} else {
				heirs[e.Link] = e.Name
				e = t.resolve(e)
			}
			e.headerBytes = 0
		}
		if err := next.add(e); err != nil {
			return nil, err
		}
	}
	return next, nil
}

func within(name, dir string) bool { return dir == "." || blob.Within(name, dir) }

// Select returns a file, or a directory with its content, for WriteTar.
func (t *Tree) Select(name string) (*Tree, error) {
	if _, err := t.Stat(name); err != nil {
		return nil, err
	}
	return t.keep(func(e Entry) bool { return within(e.Name, name) })
}

// Remove returns the tree without an entry. Removing "." empties it.
func (t *Tree) Remove(name string, recursive bool) (*Tree, error) {
	if _, err := t.Stat(name); err != nil {
		return nil, err
	}
	if !recursive && len(t.List(name, 1)) > 0 {
		return nil, conflict("the directory %.200q is not empty: remove it recursively", name)
	}
	return t.keep(func(e Entry) bool { return !within(e.Name, name) })
}

// Chmod returns the tree with other permissions for an entry.
func (t *Tree) Chmod(name string, mode int64) (*Tree, error) {
	if _, err := t.Stat(name); err != nil {
		return nil, err
	}
	if name == "." {
		return nil, invalid("the top of a volume always has the mode 755")
	}
	if e, _ := t.find(name); e.Type == tar.TypeLink {
		name = e.Link
	}
	next := &Tree{entries: slices.Clone(t.entries), byName: t.byName, memoryBytes: t.memoryBytes}
	e := &next.entries[t.byName[name]]
	e.Mode = mode
	e.headerBytes = 0
	return next, nil
}

// Mkdir returns the tree with a directory and its parents, which is t itself if it has them.
func (t *Tree) Mkdir(name string, mode int64, now time.Time) (*Tree, error) {
	if e, _ := t.find(name); e.IsDir() {
		return t, nil
	}
	return t.merge([]Entry{{Name: name, Type: tar.TypeDir, Mode: mode, ModTime: now}}, now)
}

// Write returns the tree with a file whose content is stored. A mode of 0 is that of the
// file that it replaces, or 644.
func (t *Tree) Write(name string, mode int64, chunks []blob.Chunk, now time.Time) (*Tree, error) {
	if old, _ := t.Stat(name); mode == 0 && old.Type == tar.TypeReg {
		mode = old.Mode & 0o777
	}
	source := newContent(chunks)
	file := Entry{Name: name, Type: tar.TypeReg, Mode: cmp.Or(mode, 0o644), Size: source.size(), ModTime: now, data: span{source, 0, source.size()}}
	return t.merge([]Entry{file}, now)
}

// Extract returns the tree with the entries of a user's archive below a directory. They
// lose their owners, attributes and setuid bits.
func (t *Tree) Extract(dir string, archive *Tree, now time.Time) (*Tree, error) {
	added := slices.Clone(archive.entries)
	for i := range added {
		e := &added[i]
		if err := safetar.CheckName(e.Name); err != nil {
			return nil, invalid("%v", err)
		}
		if e.sparse {
			return nil, invalid("%.200q is sparse: make the archive without that option", e.Name)
		}
		if e.Type == tar.TypeLink {
			if file, ok := archive.byName[e.Link]; !ok || file > i || archive.entries[file].Type != tar.TypeReg {
				return nil, invalid("%.200q is a hard link to %.200q, which is not an earlier file of the archive", e.Name, e.Link)
			}
			e.Link = path.Join(dir, e.Link)
		}
		if e.IsDir() && e.ModTime.Unix() == 0 { // it has no time
			e.ModTime = now
			e.headerBytes = 0
		}
		if plain := dir == "." && e.uid == 0 && e.gid == 0 && e.attrs == nil && e.Mode <= 0o1777; !plain {
			*e = Entry{Name: path.Join(dir, e.Name), Type: e.Type, Mode: e.Mode & 0o1777, Size: e.Size, ModTime: e.ModTime, Link: e.Link, data: e.data}
		}
	}
	return t.merge(added, now)
}

// merge adds entries. Files replace files, and directories that exist stay as they are.
func (t *Tree) merge(added []Entry, now time.Time) (*Tree, error) {
	replaced := map[string]bool{}
	for _, e := range added {
		if err := checkEntry(e); err != nil {
			return nil, err
		}
		replaced[e.Name] = !e.IsDir()
	}
	next, err := t.keep(func(e Entry) bool { return e.IsDir() || !replaced[e.Name] })
	for i := 0; i < len(added) && err == nil; i++ {
		err = next.addWithParents(added[i], now)
	}
	if err != nil {
		return nil, err
	}
	return next.sorted()
}

func (t *Tree) addWithParents(e Entry, now time.Time) error {
	switch old, exists := t.find(e.Name); {
	case old.IsDir() && e.IsDir():
		return nil
	case old.IsDir():
		return conflict("%.200q is a directory", e.Name)
	case exists && e.IsDir():
		return conflict("%.200q is not a directory", e.Name)
	case exists:
		return invalid("%.200q is in the archive twice", e.Name)
	}
	if err := t.addWithParents(Entry{Name: path.Dir(e.Name), Type: tar.TypeDir, Mode: 0o755, ModTime: now}, now); err != nil {
		return err
	}
	return t.add(e)
}

// checkEntry refuses what a node could not create.
func checkEntry(e Entry) error {
	const maxPartBytes, maxLinkBytes = 255, 1023 // the second is that of XFS
	tooLong := func(part string) bool { return len(part) > maxPartBytes }
	switch {
	case len(e.Name) >= safetar.MaxLinuxNameBytes || slices.ContainsFunc(strings.Split(e.Name, "/"), tooLong):
		return invalid("the path %.200q is too long", e.Name)
	case blob.Within(e.Name, reservedName):
		return invalid("the name %s is reserved", reservedName)
	case e.Type == tar.TypeSymlink && (e.Link == "" || len(e.Link) > maxLinkBytes):
		return invalid("the target of the link %.200q must have 1 to %d bytes", e.Name, maxLinkBytes)
	case !slices.Contains([]byte{tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeLink}, e.Type):
		return invalid("%.200q is not a regular file, directory or link", e.Name)
	}
	return nil
}
