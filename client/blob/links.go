package blob

import (
	"archive/tar"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/safetar"
)

const (
	maxLinkHops       = 40 // as in Linux
	maxPostponedLinks = 10_000
)

// withoutDots drops the elements of a link's target that lead nowhere, as in ".././a//b".
func withoutDots(target string) string {
	if safetar.IsAbs(target) || target == "" {
		return target
	}
	parts := slices.DeleteFunc(strings.Split(target, "/"), func(part string) bool { return part == "" || part == "." })
	return cmp.Or(strings.Join(parts, "/"), ".")
}

// linkStays reports whether an extracted link leads to an expected name.
func (x *extractor) linkStays(h *tar.Header) bool {
	return x.names.linkStays(h.Name, withoutDots(h.Linkname), x.expected)
}

// postpone keeps a link such as "a/../b", which leads where the rest of the archive decides.
func (x *extractor) postpone(h *tar.Header) bool {
	if h.Typeflag != tar.TypeSymlink || x.AnyLink || x.Snapshot || safetar.IsAbs(h.Linkname) || x.linkStays(h) {
		return false
	}
	if len(x.postponed) == maxPostponedLinks || len(h.Linkname) > safetar.MaxPortableNameBytes || x.names.check(h.Name) != nil {
		return false
	}
	x.postponed = append(x.postponed, &tar.Header{Typeflag: h.Typeflag, Name: strings.Clone(h.Name), Linkname: strings.Clone(h.Linkname)})
	return true
}

// addPostponed gives each link the direct way to its target, which no later link can change.
func (x *extractor) addPostponed() error {
	for _, h := range x.postponed {
		if to, inside := ResolveLinks(x.root.Readlink, nil, path.Dir(h.Name)+"/"+h.Linkname); inside {
			if direct, err := filepath.Rel(path.Dir(h.Name), to); err == nil {
				h.Linkname = filepath.ToSlash(direct)
			}
		}
		if err := x.addChecked(h); err != nil {
			return err
		}
	}
	return nil
}

func withinAny(name string, tops []string) bool {
	return slices.ContainsFunc(tops, func(top string) bool { return Within(name, top) })
}

func outerLink(name, target string) error {
	return noContentError{safetar.Refuse(name, "the link to %.200q leads outside the directory", target)}
}

func (p *packer) addLink(h *tar.Header, from source) error {
	target, err := from.root.Readlink(from.path)
	if err != nil {
		return err
	}
	h.Typeflag, h.Linkname = tar.TypeSymlink, filepath.ToSlash(target)
	tops := func(name string) bool { return withinAny(name, orAll(p.Paths)) }
	if p.Snapshot || from == (source{p.root, h.Name}) && p.names().linkStays(h.Name, h.Linkname, tops) {
		return p.writeHeader(h)
	}
	if to, inside := p.resolve(from.path); inside && from.root == p.root {
		if relative, err := filepath.Rel(path.Dir(h.Name), to); err == nil && p.names().linkStays(h.Name, filepath.ToSlash(relative), tops) {
			h.Linkname = filepath.ToSlash(relative)
			return p.writeHeader(h)
		}
		// The target is not in the archive, so it takes the link's place. Nobody
		// asked for a whole directory, unless the link is one of Paths.
		if info, err := p.root.Lstat(to); err == nil && (info.Mode().IsRegular() || info.IsDir() && len(p.parents) == 0) {
			return p.addEntry(h.Name, source{p.root, to})
		}
	}
	switch {
	case p.FollowLinks:
		return p.follow(h, from)
	case p.OuterLink != nil:
		p.OuterLink(h.Name, h.Linkname)
		return p.writeHeader(h)
	}
	return outerLink(h.Name, h.Linkname)
}

// follow packs a link's target, wherever it is.
func (p *packer) follow(h *tar.Header, from source) error {
	to, err := filepath.EvalSymlinks(filepath.Join(from.root.Name(), filepath.FromSlash(from.path)))
	if errors.Is(err, fs.ErrPermission) {
		return unreadable(h.Name, err)
	}
	if err != nil {
		return noContentError{safetar.Refuse(h.Name, "the link to %.200q is broken", h.Linkname)}
	}
	root, err := os.OpenRoot(filepath.Dir(to))
	if err != nil {
		return unreadable(h.Name, err)
	}
	defer root.Close()
	return p.addEntry(h.Name, source{root, filepath.Base(to)})
}

// locate returns a path without links in its parents, if there is one.
func (p *packer) locate(name string) string {
	if dir, inside := p.resolve(path.Dir(name)); inside {
		return path.Join(dir, path.Base(name))
	}
	return name
}

// resolve follows the links in a path, unless they leave the root or loop. The
// result need not exist.
func (p *packer) resolve(name string) (resolved string, inside bool) {
	return ResolveLinks(func(name string) (string, error) {
		target, err := p.root.Readlink(name)
		if p.Unalias != nil {
			target = p.Unalias(target)
		}
		return target, err
	}, p.Dirs, name)
}

// ResolveLinks follows the links in a relative path, in a tree that programs see under the absolute paths
// dirs. It reports false if they leave the tree or loop. readlink fails for a name that is no link.
func ResolveLinks(readlink func(name string) (string, error), dirs []string, name string) (resolved string, inside bool) {
	resolved = "."
	for rest, hops := name, 0; rest != ""; {
		var part string
		part, rest, _ = strings.Cut(rest, "/")
		next := path.Join(resolved, part)
		if next == ".." {
			return "", false
		}
		target, err := readlink(next)
		if err != nil {
			resolved = next
			continue
		}
		if hops++; hops > maxLinkHops {
			return "", false
		}
		if target = filepath.ToSlash(target); safetar.IsAbs(target) {
			i := slices.IndexFunc(dirs, func(dir string) bool { return Within(target, filepath.ToSlash(dir)) })
			if i < 0 {
				return "", false
			}
			resolved, target = ".", target[len(dirs[i]):]
		}
		rest = target + "/" + rest
	}
	return resolved, true
}
