package cgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// totals are the files, by version and controller, that count from a group's creation, and that
// nobody can reset for the task that reads them.
var totals = [3]map[string][]string{
	1: {
		Memory:  {"memory.kmem.max_usage_in_bytes", "memory.kmem.tcp.max_usage_in_bytes"},
		CPU:     {"cpu.stat", "cpu.stat.local"},
		CPUAcct: {cpuV1, "cpuacct.stat", "cpuacct.usage_all", "cpuacct.usage_percpu", "cpuacct.usage_percpu_sys", "cpuacct.usage_percpu_user", "cpuacct.usage_sys", "cpuacct.usage_user"},
		PIDs:    {"pids.peak"},
	},
	2: {
		Memory: {peakV2, "memory.swap.peak", "memory.pressure"},
		CPU:    {"cpu.stat", "cpu.stat.local", "cpu.pressure"},
		PIDs:   {"pids.peak"},
		IO:     {"io.stat", "io.pressure"},
	},
}

// openLog learns from the kernel which sandboxes open their totals. It takes fanotify, whose
// events tell the mount: monitors on the host, such as cAdvisor, open the same files.
// All series share it, because to close one takes milliseconds. The zero value is ready for use.
type openLog struct {
	mu       sync.Mutex // leaf
	fanotify *int
	byMount  map[uint64]*totalsWatch
}

// totalsWatch is the part of an openLog for one sandbox. The log's lock guards it.
type totalsWatch struct {
	log    *openLog
	mounts []uint64
	files  []string // on the host, while they are marked
	fired  bool
}

func (l *openLog) watch(g *Group, view string) (*totalsWatch, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fanotify == nil {
		// With a bounded queue, one task could push out the events of others. A watch ends at its first event.
		fd, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_NONBLOCK|unix.FAN_UNLIMITED_QUEUE, unix.O_RDONLY|unix.O_CLOEXEC)
		if err != nil {
			return nil, fmt.Errorf("watch cgroups with fanotify: %w", err)
		}
		l.fanotify, l.byMount = &fd, map[uint64]*totalsWatch{}
	}
	l.drain()
	w := &totalsWatch{log: l}
	for name, dir := range g.View() {
		d := g.dirs[slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.path == dir })]
		if err := w.add(d, filepath.Join(view, name)); err != nil {
			w.end()
			return nil, err
		}
	}
	return w, nil
}

func (w *totalsWatch) add(d groupDir, point string) error {
	mount, err := mountID(unix.AT_FDCWD, point)
	if err != nil {
		return fmt.Errorf("find the mount at %s: %w", point, err)
	}
	w.mounts = append(w.mounts, mount)
	w.log.byMount[mount] = w
	for _, controller := range d.controllers {
		for _, file := range totals[d.version][controller] {
			path := filepath.Join(d.path, file)
			err := unix.FanotifyMark(*w.log.fanotify, unix.FAN_MARK_ADD, unix.FAN_OPEN, unix.AT_FDCWD, path)
			if errors.Is(err, unix.ENOENT) {
				continue
			}
			if err != nil {
				return fmt.Errorf("watch %s: %w", file, err)
			}
			w.files = append(w.files, path)
		}
	}
	return nil
}

func mountID(dir int, path string) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, path, unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st)
	return st.Mnt_id, err
}

func (w *totalsWatch) opened() bool {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	if !w.fired {
		w.log.drain()
	}
	return w.fired
}

func (w *totalsWatch) close() {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	w.end()
	w.log.drain() // an event keeps its mount alive
}

func (w *totalsWatch) fire() {
	w.fired = true
	w.end()
}

func (w *totalsWatch) end() {
	for _, path := range w.files {
		_ = unix.FanotifyMark(*w.log.fanotify, unix.FAN_MARK_REMOVE, unix.FAN_OPEN, unix.AT_FDCWD, path) // or the file is gone
	}
	for _, mount := range w.mounts {
		if w.log.byMount[mount] == w { // the ID of a dead sandbox's mount is given again
			delete(w.log.byMount, mount)
		}
	}
	w.files, w.mounts = nil, nil
}

// drain reads the events that wait. The kernel opens the file of each, so it takes one at a time.
func (l *openLog) drain() {
	var buf [unix.FAN_EVENT_METADATA_LEN]byte
	for {
		_, err := unix.Read(*l.fanotify, buf[:])
		switch {
		case errors.Is(err, unix.EAGAIN):
			return
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENOENT): // the last two for a removed group
		case err != nil || l.note(buf[:]) != nil: // nobody knows whose event that was
			for _, w := range l.byMount {
				w.fire()
			}
			return
		}
	}
}

func (l *openLog) note(raw []byte) error {
	var event unix.FanotifyEventMetadata
	if _, err := binary.Decode(raw, binary.NativeEndian, &event); err != nil {
		return err
	}
	defer unix.Close(int(event.Fd))
	mount, err := mountID(int(event.Fd), "")
	if w := l.byMount[mount]; err == nil && w != nil {
		w.fire()
	}
	return err
}

// close follows that of every watch.
func (l *openLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fanotify != nil {
		unix.Close(*l.fanotify)
		l.fanotify = nil
	}
}
