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

// Series is a group whose sandbox runs several tasks, one after another. After the resets,
// the group's Usage and Throttled are those of the next task alone.
//
// Some files in the task's view of the group cannot be reset: see OpenedTotals. A new group for each
// task would have none of those, but takes as much CPU time as all the rest of a short task.
type Series struct {
	group      *Group
	firstBytes int64 // charged before the first task
	keepsPeak  bool  // as v2 does before Linux 6.12
	totals     *totalsWatch
}

// NewSeries must precede the group's first task. view is a path to the sandbox's own mounts of Group.View.
func (m *Manager) NewSeries(g *Group, view string) (*Series, error) {
	s := &Series{group: g}
	if d := g.dirOf(Memory); d.version == 2 {
		info, err := os.Stat(filepath.Join(d.path, peakV2))
		s.keepsPeak = err != nil || info.Mode()&0o200 == 0
	}
	for _, d := range g.dirs {
		if err := s.prepare(d); err != nil {
			return nil, err
		}
	}
	var err error
	if s.totals, err = m.opens.watch(g, view); err != nil {
		return nil, err
	}
	s.firstBytes, _ = g.chargedBytes() // 0 only makes the bound stricter
	return s, nil
}

// prepare opens what is read or written for each task. A reset peak is that of one descriptor.
func (s *Series) prepare(d groupDir) error {
	if d.version != 2 {
		return nil
	}
	modes := map[string]int{"memory.current": unix.O_RDONLY, "cpu.max": unix.O_RDWR, "pids.events": unix.O_RDONLY}
	if !s.keepsPeak {
		modes[peakV2] = unix.O_RDWR
	}
	for file, mode := range modes {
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
	return nil
}

// OpenedTotals reports whether a task has opened a file that counts from the group's creation.
// Unless it was the first, it may have taken the figures of others for its own.
// It is safe for concurrent use.
func (s *Series) OpenedTotals() bool { return s.totals.opened() }

// Close leaves the group as it is.
func (s *Series) Close() { s.totals.close() }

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

// ResetPeak lowers the memory's peak to what is charged now. If the kernel cannot, see Usage.PeakIsEarlier.
func (s *Series) ResetPeak() error {
	d := s.group.dirOf(Memory)
	if s.keepsPeak {
		s.group.peakBefore, _ = d.number(peakV2) // Linux has none before 5.19
		return nil
	}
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
	s.group.spoilt = true // for Release, which would not undo it
	s.group.cpuBefore += cpu
	s.group.throttledBefore += throttled
}

// dirOf returns the directory of a controller that is Required.
func (g *Group) dirOf(controller string) groupDir {
	return g.dirs[slices.IndexFunc(g.dirs, func(d groupDir) bool { return d.has(controller) })]
}
