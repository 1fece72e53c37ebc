// Package changes tells whether any of thousands of files has changed, usually in one system call.
package changes

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Version changes when a file is written or replaced, or gets another mode or owner. It is zero for a missing file.
type Version struct {
	inode    uint64
	size     int64
	mode     uint32
	uid, gid uint32
	changed  unix.Timespec
}

// VersionOf follows symbolic links.
func VersionOf(name string) Version {
	var st unix.Stat_t
	_ = unix.Stat(name, &st)
	return Version{st.Ino, st.Size, st.Mode, st.Uid, st.Gid, st.Ctim}
}

// trustSilence is how long a lack of events counts as proof. inotify misses mounts, and
// changes through another hard link or from another host.
const trustSilence = time.Minute

// Watcher remembers the versions of files, and compares them when inotify reports an event.
// Without inotify, it compares them each time. The zero value is ready, and is for one goroutine.
type Watcher struct {
	versions map[string]Version
	compared time.Time
	events   *os.File // nil if the host has no inotify instance left
	fd       int      // of events
	complete bool     // everything is watched
}

// Reset forgets all files.
func (w *Watcher) Reset() {
	if w.events == nil {
		if fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err == nil {
			w.events = os.NewFile(uintptr(fd), "inotify")
			w.fd = fd
		}
	}
	w.versions = map[string]Version{}
	w.complete = w.events != nil
	w.compared = time.Now()
}

// Add remembers a file or a directory, which need not exist. It must follow Reset.
func (w *Watcher) Add(name string) {
	const events = unix.IN_ATTRIB | unix.IN_MODIFY | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_MOVE_SELF
	if w.complete {
		_, err := unix.InotifyAddWatch(w.fd, name, events)
		w.complete = err == nil || err == unix.ENOENT
	}
	w.versions[name] = VersionOf(name)
}

// AddTree is Add for top and all that other users can reach below it. skip gets paths relative to top.
func (w *Watcher) AddTree(top string, skip func(name string) bool) {
	w.Add(top)
	_ = fs.WalkDir(os.DirFS(top), ".", func(name string, e fs.DirEntry, err error) error {
		path := filepath.Join(top, name)
		switch {
		case err != nil || name == ".":
		case skip(name) && e.IsDir():
			return fs.SkipDir
		case skip(name):
		case e.IsDir():
			w.Add(path)
			if w.versions[path].mode&unix.S_IXOTH == 0 {
				return fs.SkipDir
			}
		case e.Type().IsRegular(): // a link can only be replaced, which changes its directory
			w.versions[path] = VersionOf(path)
		}
		return nil
	})
}

// Changed reports whether a file differs from when it was added. After true, call Reset.
func (w *Watcher) Changed() bool {
	if w.complete && !w.drain() && time.Since(w.compared) < trustSilence {
		return false
	}
	w.compared = time.Now()
	for name, version := range w.versions {
		if VersionOf(name) != version {
			return true
		}
	}
	return false
}

// drain discards the events, and reports whether there were any.
func (w *Watcher) drain() bool {
	var buf [unix.SizeofInotifyEvent + unix.NAME_MAX + 1]byte
	for found := false; ; found = true {
		if _, err := unix.Read(w.fd, buf[:]); err != nil {
			return found || err != unix.EAGAIN
		}
	}
}

// Close frees the watches.
func (w *Watcher) Close() {
	w.events.Close()
	*w = Watcher{}
}
