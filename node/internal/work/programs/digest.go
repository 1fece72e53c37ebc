package programs

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
)

const (
	// maxPaths bounds what one spec makes a node read.
	maxPaths = 32
	// maxLinks is enough for Debian's alternatives, and ends a loop.
	maxLinks = 8
)

// packageLists change with each installation of a package. A query leaves them alone.
var packageLists = []string{
	"/var/lib/dpkg/status",
	"/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages",
	"/usr/lib/sysimage/rpm/rpmdb.sqlite", "/usr/lib/sysimage/rpm/Packages.db",
	"/lib/apk/db/installed",
	"/var/lib/pacman/local",
}

// pathsOf returns where a task finds its programs among the node's files.
func pathsOf(spec *fsm.Spec) (paths []string) {
	named := strings.Split(attempt.DefaultPath, ":") // also for the programs that it calls by their full names
	named = append(named, spec.Command[:min(1, len(spec.Command))]...)
	for _, variable := range spec.Env {
		if list, ok := strings.CutPrefix(variable, "PATH="); ok {
			named = append(named, strings.Split(list, ":")...)
		}
	}
	for _, name := range named {
		name = path.Clean(name)
		if isSystemPath(name) && len(paths) < maxPaths && !slices.Contains(paths, name) {
			paths = append(paths, name)
		}
	}
	return paths
}

// isSystemPath reports whether a task sees the node's own file at a clean path. A tenant must not learn of changes to others.
func isSystemPath(name string) bool {
	below, isAbsolute := strings.CutPrefix(name, "/")
	top, _, _ := strings.Cut(below, "/")
	isLibraries := slices.Contains([]string{"lib", "lib32", "lib64", "libx32"}, top)
	return isAbsolute && (top == "usr" || top == "bin" || top == "sbin" || isLibraries)
}

type digester struct {
	root   string
	hash   hash.Hash
	newest time.Time // the latest change of what was added
}

func newDigester(root string) *digester { return &digester{root: root, hash: sha256.New()} }

// combine is 0 if either digest is unknown.
func combine(paths, local uint64) uint64 {
	if paths == 0 || local == 0 {
		return 0
	}
	d := newDigester("")
	fmt.Fprintln(d.hash, paths, local)
	return d.sum()
}

// sum is never 0, which stands for unknown.
func (d *digester) sum() uint64 { return max(1, binary.BigEndian.Uint64(d.hash.Sum(nil))) }

// outlineOf is a quick digest, which misses only a file that is rewritten in place or installed outside the PATH.
func outlineOf(root string, paths []string) uint64 {
	d := newDigester(root)
	for _, name := range slices.Concat(packageLists, paths) {
		if info, err := os.Lstat(filepath.Join(root, name)); err == nil {
			fmt.Fprintln(d.hash, name, info.Size(), info.ModTime().UnixNano())
		}
	}
	return d.sum()
}

func digestOf(root string, paths []string) uint64 {
	d := newDigester(root)
	for _, name := range packageLists {
		if info, err := os.Stat(filepath.Join(root, name)); err == nil {
			fmt.Fprintln(d.hash, name, info.Size(), info.ModTime().UnixNano())
		}
	}
	var listed []string // /bin is often a link to /usr/bin
	for _, name := range paths {
		dir, isDir := d.add(name)
		if !isDir || slices.Contains(listed, dir) {
			continue
		}
		listed = append(listed, dir)
		entries, _ := os.ReadDir(filepath.Join(root, dir)) // a task cannot read it either
		for _, entry := range entries {
			if !entry.IsDir() {
				d.add(path.Join(dir, entry.Name()))
			}
		}
	}
	return d.sum()
}

// add covers a file and the links that lead to it, and returns where they end. A directory counts only by its
// name, because a temporary file or Python's cache changes its time.
func (d *digester) add(name string) (target string, isDir bool) {
	for range maxLinks {
		file := filepath.Join(d.root, name)
		info, err := os.Lstat(file)
		if err != nil {
			return name, false
		}
		if changed := info.ModTime(); changed.After(d.newest) && !changed.After(time.Now()) { // a time in the future tells nothing
			d.newest = changed
		}
		switch {
		case info.IsDir():
			fmt.Fprintln(d.hash, name)
			return name, true
		case info.Mode()&fs.ModeSymlink == 0:
			fmt.Fprintln(d.hash, name, info.Mode(), info.Size(), info.ModTime().UnixNano())
			return name, false
		}
		link, _ := os.Readlink(file) // if it has just gone, the digest differs anyway
		fmt.Fprintln(d.hash, name, link)
		if !path.IsAbs(link) {
			link = path.Join(path.Dir(name), link)
		}
		name = path.Clean(link)
		if !isSystemPath(name) && path.Dir(name) != "/etc/alternatives" {
			break
		}
	}
	return name, false
}
