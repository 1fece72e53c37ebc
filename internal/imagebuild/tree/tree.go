package tree

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/patternmatcher"
)

const (
	maxEntries   = 1_000_000
	maxNameBytes = 4096 // PATH_MAX
	maxDepth     = 128  // as in an image; each level holds descriptors
	maxLinkHops  = 40   // as in Linux
)

// Tree is a directory that sources are read from.
type Tree struct {
	Root *os.Root
	// Ignore, if set, has the patterns of a .dockerignore.
	Ignore *patternmatcher.PatternMatcher
	// Hidden, if set, leaves out an entry and all below it.
	Hidden func(name string, info fs.FileInfo) bool
	// Owners keeps the users and groups of files. Otherwise all belong to root.
	Owners bool
}

// HasWildcard reports whether a source is a pattern, which need not match anything.
func HasWildcard(source string) bool { return strings.ContainsAny(source, "*?[") }

// relative returns a clean name below the root.
func relative(name string) string { return cmp.Or(path.Join("/", name)[1:], ".") }

func notFound(name string) error {
	return &fs.PathError{Op: "copy", Path: path.Join("/", name), Err: fs.ErrNotExist}
}

// Match returns the names that a source stands for. Without a wildcard it must exist.
func (t *Tree) Match(source string) ([]string, error) {
	name := relative(source)
	if !HasWildcard(name) {
		resolved, err := t.resolve(name)
		if err != nil {
			return nil, err
		}
		remains, err := t.remains(resolved)
		if err != nil {
			return nil, err
		}
		if !remains {
			return nil, notFound(name)
		}
		return []string{name}, nil
	}
	if _, err := path.Match(name, ""); err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	parts := strings.Split(name, "/")
	firstWildcard := slices.IndexFunc(parts, HasWildcard)
	dir, err := t.resolve(path.Join(parts[:firstWildcard]...))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	names := []string{dir}
	for _, pattern := range parts[firstWildcard:] {
		var next []string
		for _, dir := range names {
			found, err := t.matchIn(dir, pattern)
			if err != nil {
				return nil, err
			}
			if next = append(next, found...); len(next) > maxEntries {
				return nil, fmt.Errorf("%s matches more than %d files", source, maxEntries)
			}
		}
		names = next
	}
	var remaining []string
	for _, name := range names {
		remains, err := t.remains(name)
		if err != nil {
			return nil, err
		}
		if remains {
			remaining = append(remaining, name)
		}
	}
	return remaining, nil
}

// remains reports whether a visible entry is part of the tree. As in BuildKit, an ignored
// directory is only if an exception matches something that exists below it.
func (t *Tree) remains(name string) (bool, error) {
	if name == "." || !matches(t.Ignore, name) {
		return true, nil
	}
	if strings.Count(name, "/") > maxDepth {
		return true, nil // Pack refuses what is too deep
	}
	children, err := t.matchIn(name, "*")
	if err != nil {
		return false, err
	}
	for _, child := range children {
		if remains, err := t.remains(child); remains || err != nil {
			return remains, err
		}
	}
	return false, nil
}

// matchIn returns the matching entries of a directory, and none for a file or a link.
func (t *Tree) matchIn(name, pattern string) (found []string, err error) {
	if info, err := t.Root.Lstat(name); err != nil || !info.IsDir() {
		return nil, err
	}
	dir, err := t.enter(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	children, err := list(dir)
	if err != nil {
		return nil, err
	}
	for _, child := range children {
		if matches, _ := path.Match(pattern, child); !matches { // the pattern was checked
			continue
		}
		info, err := dir.Lstat(child)
		if err != nil {
			return nil, err
		}
		if full := path.Join(name, child); t.visible(full, info) {
			found = append(found, full)
		}
	}
	return found, nil
}

// visible reports whether an entry, or something below it, may be read.
func (t *Tree) visible(name string, info fs.FileInfo) bool {
	if t.Hidden != nil && t.Hidden(name, info) {
		return false
	}
	return !matches(t.Ignore, name) || info.IsDir() && hasExceptionBelow(t.Ignore, name)
}

// matches takes a pattern that cannot be compiled to match, which errs on the side of ignoring.
func matches(patterns *patternmatcher.PatternMatcher, name string) bool {
	if patterns == nil {
		return false
	}
	found, err := patterns.MatchesOrParentMatches(name)
	return found || err != nil
}

func hasExceptionBelow(patterns *patternmatcher.PatternMatcher, dir string) bool {
	return slices.ContainsFunc(patterns.Patterns(), func(p *patternmatcher.Pattern) bool {
		return p.Exclusion() && mayMatchBelow(filepath.ToSlash(p.String()), dir)
	})
}

// mayMatchBelow returns false only if a pattern matches nothing in a directory.
func mayMatchBelow(pattern, dir string) bool {
	patterns := strings.Split(pattern, "/")
	for i, part := range strings.Split(dir, "/") {
		if i == len(patterns) || strings.Contains(patterns[i], "**") {
			return true
		}
		if matches, err := path.Match(patterns[i], part); !matches && err == nil {
			return false
		}
	}
	return true
}

// resolve returns the name without links of an entry that exists and is visible.
func (t *Tree) resolve(name string) (string, error) {
	resolved := "."
	for rest, hops := name, 0; rest != ""; {
		var part string
		part, rest, _ = strings.Cut(rest, "/")
		next := relative(path.Join(resolved, part))
		info, err := t.Root.Lstat(next)
		switch {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
			return "", notFound(name)
		case err != nil:
			return "", err
		case next != "." && !t.visible(next, info):
			return "", notFound(name)
		case info.Mode().Type() != fs.ModeSymlink:
			resolved = next
			continue
		}
		if hops++; hops > maxLinkHops {
			return "", fmt.Errorf("%.200q leads through too many links", name)
		}
		target, err := t.Root.Readlink(next)
		if err != nil {
			return "", err
		}
		if target = filepath.ToSlash(target); path.IsAbs(target) {
			resolved = "."
		}
		rest = target + "/" + rest
	}
	return resolved, nil
}

// enter opens a resolved directory. The caller must close it.
func (t *Tree) enter(name string) (*os.Root, error) {
	dir, err := t.Root.OpenRoot(".")
	if err != nil || name == "." {
		return dir, err
	}
	for part := range strings.SplitSeq(name, "/") {
		parent := dir
		info, err := parent.Lstat(part)
		if err == nil {
			dir, err = openDir(parent, part, info)
		}
		parent.Close()
		if err != nil {
			return nil, err
		}
	}
	return dir, nil
}

func changed(name string) error { return fmt.Errorf("%.200q changed while it was read", name) }

// openDir fails if a link has taken the place of the directory that info describes.
func openDir(parent *os.Root, name string, info fs.FileInfo) (*os.Root, error) {
	dir, err := parent.OpenRoot(name + "/.") // unlike the bare name, this cannot block on a FIFO
	if err != nil {
		return nil, err
	}
	if now, err := dir.Lstat("."); err != nil || !os.SameFile(info, now) {
		dir.Close()
		return nil, cmp.Or(err, changed(name))
	}
	return dir, nil
}

func list(dir *os.Root) ([]string, error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var names []string
	for len(names) <= maxEntries {
		more, err := f.Readdirnames(4096)
		names = append(names, more...)
		if err == io.EOF {
			slices.Sort(names)
			return names, nil
		} else if err != nil {
			return nil, err
		}
	}
	return nil, errTooMany
}

var errTooMany = fmt.Errorf("one step copies at most %d files", maxEntries)
