package etcfiles

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/changes"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/packaged"
)

// Mirror copies parts of the host's /etc into a launcher's root, and again after
// any change there. The launcher cannot: it no longer sees the host.
// All of its sandboxes share that one copy, so running ones get the change too.
type Mirror struct {
	root  string        // see class
	named []string      // Config.Etc
	owner linux.UserIDs // the launcher's IDs on the host

	mu      sync.Mutex
	base    *os.File // a writable mount of the launcher's root; nil after close
	sources changes.Watcher
	copied  bool // since sources was last reset
}

// NewMirror takes over base. It copies nothing before the first refresh.
func NewMirror(root string, named []string, base *os.File, owner linux.UserIDs) *Mirror {
	return &Mirror{root: root, named: named, base: base, owner: owner}
}

// watchSources notes the state of all that the copy is made from.
func (m *Mirror) watchSources() {
	root := m.root
	m.sources.Reset()
	m.sources.AddTree(root+"/etc", func(name string) bool { return isOwnEtc(name) || isMachineEtc(name) })
	if database := packaged.Database(root); database != "" {
		m.sources.Add(path.Dir(database))
		m.sources.Add(database)
	}
	// These may be reached through links that lead out of /etc.
	patterns := append([]string{LibraryCache}, etcCopied...)
	for _, pattern := range etcLinks {
		patterns = append(patterns, path.Dir(pattern))
	}
	var names []string
	for _, pattern := range patterns {
		matches, _ := fs.Glob(os.DirFS(root+"/etc"), pattern) // the patterns are valid
		for _, name := range matches {
			names = append(names, "/etc/"+name)
		}
	}
	for _, name := range append(names, m.named...) {
		m.sources.AddTree(root+name, func(string) bool { return false })
	}
}

// Refresh copies the files again if they have changed.
func (m *Mirror) Refresh() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.base == nil || m.copied && !m.sources.Changed() {
		return nil
	}
	m.watchSources()
	// These two failures are reported once. Trying again before each command would not help.
	files, listErr := packagedFiles(m.root)
	var namedErr error
	err := linux.AsUser(m.owner, func() error {
		if err := unix.Fchdir(int(m.base.Fd())); err != nil {
			return err
		}
		const current, next = "etc", "etc.next"
		source := m.root + "/etc"
		defer os.RemoveAll(next)
		if err := cmp.Or(os.MkdirAll(next, 0o755), copyEtc(source, next), copyPackaged(source, next, files)); err != nil {
			return err
		}
		namedErr = copyNamed(source, next, m.named)
		if err := cmp.Or(addTimeZone(next), addProfile(next)); err != nil {
			return err
		}
		return moveChanges(next, current, isOwnEtc)
	})
	m.copied = err == nil
	return errors.Join(err, listErr, namedErr)
}

// moveChanges makes the directory to equal to from, except for the entries to keep.
// A reader sees either the old or the new version of a file.
func moveChanges(from, to string, keep func(name string) bool) error {
	old, err := os.ReadDir(to)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range old {
		info, err := os.Lstat(from + "/" + e.Name())
		gone := err != nil || info.IsDir() != e.IsDir()
		if gone && !keep(e.Name()) {
			errs = append(errs, os.RemoveAll(to+"/"+e.Name()))
		}
	}
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		source, target := from+"/"+e.Name(), to+"/"+e.Name()
		existing, err := os.Lstat(target)
		switch {
		case err == nil && e.IsDir():
			errs = append(errs, moveChanges(source, target, func(string) bool { return false }))
		case err == nil && e.Type().IsRegular() && existing.Mode().IsRegular() && sameContent(source, target):
			// A replaced file would take space for as long as a task has it open.
		default:
			errs = append(errs, os.Rename(source, target))
		}
	}
	return errors.Join(append(errs, err)...)
}

func sameContent(a, b string) bool {
	first, errA := os.ReadFile(a)
	second, errB := os.ReadFile(b)
	return errA == nil && errB == nil && bytes.Equal(first, second)
}

// Close releases the launcher's root. Refresh does nothing afterwards.
func (m *Mirror) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.base != nil {
		m.base.Close()
		m.base = nil
	}
	m.sources.Close()
}
