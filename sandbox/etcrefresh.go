package sandbox

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// etcMirror keeps what a launcher has copied from the host's /etc up to date, for example
// after ldconfig or update-ca-certificates. The launcher cannot: it no longer sees the host.
// All of its sandboxes share that one copy, so running ones get the change too.
type etcMirror struct {
	source string
	owner  User // the launcher's IDs on the host

	mu   sync.Mutex
	base *os.File // a writable mount of the launcher's root; nil after close
	seen map[string]fileVersion
}

// fileVersion changes when a file is written or replaced. It is zero for a missing file.
type fileVersion struct {
	inode   uint64
	size    int64
	changed unix.Timespec
}

func versionOf(name string) fileVersion {
	var st unix.Stat_t
	_ = unix.Stat(name, &st)
	return fileVersion{st.Ino, st.Size, st.Ctim}
}

// newEtcMirror must be called before the launcher makes its copy.
func newEtcMirror(source string, owner User) *etcMirror {
	return &etcMirror{source: source, owner: owner, seen: etcVersions(source)}
}

// etcVersions covers what copyEtc names, and the directories above. It leaves out the
// content of copied directories, to keep the check before each command short.
func etcVersions(source string) map[string]fileVersion {
	patterns := append([]string{libraryCache}, etcCopied...)
	for _, pattern := range etcLinks {
		patterns = append(patterns, path.Dir(pattern))
	}
	versions := map[string]fileVersion{source: versionOf(source)}
	for _, pattern := range patterns {
		for ; pattern != "."; pattern = path.Dir(pattern) {
			names, _ := fs.Glob(os.DirFS(source), pattern) // the patterns are valid
			for _, name := range names {
				versions[source+"/"+name] = versionOf(source + "/" + name)
			}
		}
	}
	return versions
}

func (m *etcMirror) outdated() bool {
	for name, version := range m.seen {
		if versionOf(name) != version {
			return true
		}
	}
	return false
}

// refresh copies the files again if they have changed.
func (m *etcMirror) refresh() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.base == nil || !m.outdated() {
		return nil
	}
	versions := etcVersions(m.source)
	if err := awaitThread(m.copyAsLauncher); err != nil {
		return err
	}
	m.seen = versions
	return nil
}

// copyAsLauncher runs on a thread that ends with it. With the launcher's IDs, it can read
// only what every user may.
func (m *etcMirror) copyAsLauncher() error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	unix.Umask(0o022)
	err := cmp.Or(unix.Fchdir(int(m.base.Fd())), unix.Setgroups(nil), unix.Setfsgid(int(m.owner.GID)), unix.Setfsuid(int(m.owner.UID)))
	if err != nil {
		return err
	}
	const current, next = "etc", "etc.next"
	defer os.RemoveAll(next)
	if err := cmp.Or(os.MkdirAll(next, 0o755), copyEtc(m.source, next)); err != nil {
		return err
	}
	return moveChanges(next, current, func(name string) bool {
		return etcFiles[name] != "" || name == "mtab" || slices.Contains(etcShared, name)
	})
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

func (m *etcMirror) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.base != nil {
		m.base.Close()
		m.base = nil
	}
}

// refreshEtc comes before each command. Most commands work with the old files, so a failure stops none.
func (s *Sandbox) refreshEtc() {
	if err := s.l.etc.refresh(); err != nil {
		s.rt.log.Warn("sandboxes have an outdated copy of the host's library cache and CA certificates", "error", err)
	}
}
