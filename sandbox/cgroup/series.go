package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// maxSeriesResidue is how much more memory may be charged to a group between two tasks than
// before its first: what the kernel has charged ahead for each CPU or is about to free, and
// files that were read first. The next task's peak starts with that.
const maxSeriesResidue = 1 << 20

// totals are the files, by version and controller, that count from a group's creation, and that
// nobody can reset for the task that reads them. The task may open none in a series: see Series.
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

// Series is a group whose sandbox runs several tasks, one after another. After the resets,
// the group's Usage and Throttled are those of the next task alone.
//
// Some files in the task's view of the group cannot be reset. So a series ends with its first task
// if that has opened one, and later tasks are refused them. None reads another's figures as its own.
type Series struct {
	group      *Group
	firstBytes int64 // charged before the first task

	inotify int
	totals  []string // their paths, until they are hidden
	watches []int    // one for each, which ends when its file is opened
}

// NewSeries must precede the group's first task. It fails on v2 before Linux 6.12, which cannot reset a peak.
func (m *Manager) NewSeries(g *Group) (*Series, error) {
	if d := g.dirOf(Memory); d.version == 2 {
		if info, err := os.Stat(filepath.Join(d.path, peakV2)); err != nil || info.Mode()&0o200 == 0 {
			return nil, errors.New("this kernel cannot reset " + peakV2)
		}
	}
	inotify, err := m.openInotify()
	if err != nil {
		return nil, err
	}
	s := &Series{group: g, inotify: inotify}
	for _, d := range g.dirs {
		if err := s.prepare(d); err != nil {
			s.Close()
			return nil, err
		}
	}
	s.firstBytes, _ = g.chargedBytes() // 0 only makes the bound stricter
	return s, nil
}

func (s *Series) prepare(d groupDir) error {
	if d.version == 2 {
		// The node's own reads must not need an open, and a reset peak is that of one descriptor.
		for file, mode := range map[string]int{peakV2: unix.O_RDWR, "memory.current": unix.O_RDONLY, "cpu.max": unix.O_RDWR, "cpu.stat": unix.O_RDONLY, "pids.events": unix.O_RDONLY} {
			fd, err := unix.Open(filepath.Join(d.path, file), mode|unix.O_CLOEXEC, 0)
			if errors.Is(err, unix.ENOENT) {
				continue // its controller is on v1, or else a reset fails
			}
			if err != nil {
				return fmt.Errorf("open %s: %w", file, err)
			}
			if old, ok := d.counters[file]; ok {
				unix.Close(old)
			}
			d.counters[file] = fd
		}
	}
	if !slices.ContainsFunc(Required, d.has) {
		return nil // it is not in the task's view
	}
	for _, controller := range d.controllers {
		for _, file := range totals[d.version][controller] {
			path := filepath.Join(d.path, file)
			watch, err := unix.InotifyAddWatch(s.inotify, path, unix.IN_OPEN|unix.IN_ONESHOT)
			if errors.Is(err, unix.ENOENT) {
				continue
			}
			if err != nil {
				return fmt.Errorf("watch %s: %w", file, err)
			}
			s.totals, s.watches = append(s.totals, path), append(s.watches, watch)
		}
	}
	return nil
}

// openInotify returns the one instance of all series. To close one takes milliseconds.
func (m *Manager) openInotify() (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.inotify == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return -1, fmt.Errorf("watch cgroups: %w", err)
		}
		m.inotify = &fd
	}
	return *m.inotify, nil
}

// HideTotals makes them unreadable for the tasks to come, and reports whether the first has opened one.
func (s *Series) HideTotals() (opened bool, err error) {
	opened = s.endWatches()
	for _, path := range s.totals {
		err = errors.Join(err, os.Chmod(path, 0o400))
	}
	s.totals = nil
	s.group.spoilt = true // for Release, which would undo neither this nor the resets
	return opened, err
}

func (s *Series) endWatches() (fired bool) {
	if len(s.watches) == 0 {
		return false
	}
	for _, watch := range s.watches {
		if _, err := unix.InotifyRmWatch(s.inotify, uint32(watch)); err != nil {
			fired = true
		}
	}
	s.watches = nil
	_, _ = unix.Read(s.inotify, make([]byte, linesSize)) // nobody needs the events, and they take memory
	return fired
}

// Close leaves the group as it is.
func (s *Series) Close() { s.endWatches() }

// MetMemoryLimit reports whether the task with this usage was ever at the limit, if only with its cache.
func (s *Series) MetMemoryLimit(use Usage) bool {
	if use.OOMKills > 0 || use.MemoryPeakBytes > s.group.limits.MemoryBytes-nearLimit {
		return true
	}
	d := s.group.dirOf(Memory)
	return d.version == 2 && s.group.MetMemoryLimit()
}

// HasResidue reports whether too much memory is still charged to the group.
func (s *Series) HasResidue() bool {
	charged, ok := s.group.chargedBytes()
	return !ok || charged > s.firstBytes+maxSeriesResidue
}

func (g *Group) chargedBytes() (int64, bool) {
	d := g.dirOf(Memory)
	return d.number([...]string{1: "memory.usage_in_bytes", 2: "memory.current"}[d.version])
}

// ResetPeak lowers the memory's peak to what is charged now.
func (s *Series) ResetPeak() error {
	d := s.group.dirOf(Memory)
	if d.version == 2 {
		return d.rewrite(peakV2, "0")
	}
	if _, counted := d.counters[swapPeakV1]; counted {
		return errors.Join(d.rewrite(swapPeakV1, "0"), d.rewrite(peakV1, "0"))
	}
	return d.rewrite(peakV1, "0")
}

// ResetQuota gives the next task a whole period's quota, without the last one's debt.
func (s *Series) ResetQuota() error {
	d, value := s.group.dirOf(CPU), quota(s.group.limits.quotaMillis())
	if d.version == 2 {
		value += " " + strconv.Itoa(cpuPeriod)
	}
	return d.rewrite(quotaFile[d.version], value)
}

// Subtract takes what the last task has used from all later readings.
func (s *Series) Subtract(cpu, throttled time.Duration) {
	s.group.cpuBefore += cpu
	s.group.throttledBefore += throttled
}

// dirOf returns the directory of a controller that is Required.
func (g *Group) dirOf(controller string) groupDir {
	return g.dirs[slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.has(controller) })]
}
