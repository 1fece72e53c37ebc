package private

import (
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	maxStoreBytes = 1 << 20 // a store of credentials is small
	// maxIndexBytes bounds what one Tree reads of git's indexes. Further files count as untracked.
	maxIndexBytes = 4 << 30
)

// Tree finds the credentials among some files. It is for one goroutine.
type Tree struct {
	dir        string // absolute, with forward slashes
	open       func(name string) (io.ReadCloser, error)
	indexBytes int64
}

// NewTree returns a tree with nothing above it. open returns fs.ErrNotExist for all but a regular file.
func NewTree(open func(name string) (io.ReadCloser, error)) *Tree { return &Tree{dir: "/", open: open} }

// InRoot returns the tree of a directory that nothing may lead out of.
func InRoot(root *os.Root) *Tree { return NewTree(regularFiles(root.Lstat, root.OpenFile)) }

// Local returns the tree of one of the user's directories, whose repository may begin above it.
func Local(dir string, followLinks bool) *Tree {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	stat := os.Lstat
	if followLinks {
		stat = os.Stat
	}
	open := regularFiles(stat, os.OpenFile)
	return &Tree{dir: filepath.ToSlash(dir), open: func(name string) (io.ReadCloser, error) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		return open(name)
	}}
}

func regularFiles(stat func(string) (fs.FileInfo, error), open func(string, int, fs.FileMode) (*os.File, error)) func(string) (io.ReadCloser, error) {
	return func(name string) (io.ReadCloser, error) {
		if info, err := stat(name); err != nil || !info.Mode().IsRegular() {
			return nil, fs.ErrNotExist
		}
		return open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO by now
	}
}

// read returns the start of a file, which is longer than maxStoreBytes unless it is all.
func (t *Tree) read(name string) ([]byte, error) {
	f, err := t.open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxStoreBytes+1))
}

// HasCredentials reports whether a file is on the list of credentials, is not empty, and is not what git
// tracks: projects commit such files as fixtures and defaults. One that cannot be read counts.
func (t *Tree) HasCredentials(name string) bool {
	if !MayHoldCredentials(t.dir, name) {
		return false
	}
	content, err := t.read(name)
	switch {
	case err != nil:
		return !errors.Is(err, fs.ErrNotExist)
	case isGitConfig(path.Join(t.dir, name)):
		return stores().gitLogin.Match(content)
	}
	return len(content) > 0 && !t.tracks(name, content)
}

// tracks reports whether a repository around a file has its content. It does not run git,
// because a repository's configuration can name programs for git to run.
func (t *Tree) tracks(name string, content []byte) bool {
	if len(content) > maxStoreBytes {
		return false
	}
	object := append(fmt.Appendf(nil, "blob %d\x00", len(content)), content...)
	idSHA1, idSHA256 := sha1.Sum(object), sha256.Sum256(object)
	parent := name
	for range strings.Count(path.Join(t.dir, name), "/") {
		parent = path.Join(parent, "..")
		if t.indexHas(t.gitDir(parent), idSHA1[:], idSHA256[:]) {
			return true
		}
	}
	return false
}

// gitDir returns where a checkout's repository would be. In a worktree or a submodule, .git is a file that names it.
func (t *Tree) gitDir(checkout string) string {
	dir := path.Join(checkout, ".git")
	text, _ := t.read(dir) // usually it is a directory, or missing
	named, found := strings.CutPrefix(strings.TrimSpace(string(text)), "gitdir: ")
	switch {
	case !found:
		return dir
	case filepath.IsAbs(named):
		return named
	}
	return path.Join(checkout, named)
}

// indexHas relies on this: every version of the index has the raw object ID of each tracked file. See gitformat-index(5).
func (t *Tree) indexHas(gitDir string, ids ...[]byte) bool {
	index, err := t.open(path.Join(gitDir, "index"))
	if err != nil {
		return false
	}
	defer index.Close()
	buffer := make([]byte, 64<<10)
	for kept := 0; err == nil && t.indexBytes < maxIndexBytes; {
		var n int
		n, err = io.ReadFull(index, buffer[kept:])
		t.indexBytes += int64(n)
		seen := buffer[:kept+n]
		for _, id := range ids {
			if bytes.Contains(seen, id) {
				return true
			}
		}
		kept = copy(buffer, seen[max(0, len(seen)-sha256.Size):])
	}
	return false
}
