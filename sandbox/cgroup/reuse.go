package cgroup

import (
	"slices"
	"time"
)

// A group takes several times as long to make and to remove, in the kernel's
// own threads too, as all else that an attempt costs its hierarchies. So a few
// that are as good as new are kept for attempts to come.
const (
	// maxIdle is what the ends of tasks run ahead of the starts of others.
	maxIdle = 16
	// idleFor ends their wait when no task has ended for so long: a node at rest
	// holds nothing.
	idleFor = time.Second
	// maxResidue is how much memory may still be charged to a group without
	// processes: files that it read first, and what the kernel is about to free.
	// The next attempt's peak starts with that.
	maxResidue = 512 << 10
)

// Release gives back a group whose processes are gone: to be another's, or to be
// removed.
func (m *Manager) Release(g *Group) error {
	if !g.renew() {
		return g.Remove()
	}
	if oldest := m.keep(g); oldest != nil {
		return oldest.Remove()
	}
	return nil
}

// keep adds an idle group, and returns the one that has to make way, or nil.
func (m *Manager) keep(g *Group) (oldest *Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.idle) == maxIdle {
		oldest = m.idle[0]
		m.idle = slices.Delete(m.idle, 0, 1)
	}
	m.idle = append(m.idle, g)
	if m.rest == nil {
		m.rest = time.AfterFunc(idleFor, func() { _ = m.Trim() }) // a group that stays is swept at the next start
	} else {
		m.rest.Reset(idleFor)
	}
	return oldest
}

// Trim removes the groups that wait for another attempt.
func (m *Manager) Trim() error {
	m.trim.Lock() // who waits for them to be gone waits for another's Trim, too
	defer m.trim.Unlock()
	m.mu.Lock()
	idle := m.idle
	m.idle = nil
	m.mu.Unlock()
	var err error
	for _, g := range idle {
		if e := g.Remove(); err == nil {
			err = e
		}
	}
	return err
}

// Reuse returns an idle group of a Reader, or nil. It keeps its name: a new one would take
// longer than all else that it costs to use the group again.
func (m *Manager) Reuse(reader string) *Group {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, g := range slices.Backward(m.idle) {
		if g.Reader == reader {
			m.idle = slices.Delete(m.idle, i, i+1)
			return g
		}
	}
	return nil
}

// renew makes a group as good as new, and says whether it could. On v2 the
// counters of CPU time and of the memory's peak cannot be set back.
func (g *Group) renew() bool {
	if g.spoilt || g.limits.IO != (IOLimits{}) {
		return false
	}
	for _, d := range g.dirs {
		if d.version != 1 || !d.renew(g.limits) {
			return false
		}
	}
	g.throttledBefore += g.Throttled()
	return true
}

func (d groupDir) renew(lim Limits) bool {
	is := func(file string, most int64) bool {
		n, ok := d.number(file)
		return ok && n <= most
	}
	reset := func(file string) bool { return d.rewrite(file, "0") == nil }
	if d.has(PIDs) && (!is("pids.current", 0) || d.refusedPIDs() > 0) {
		return false
	}
	if d.has(Memory) {
		if kills, ok := d.field("memory.oom_control", "oom_kill"); !ok || kills > 0 {
			return false // that counter only grows
		}
		if !is("memory.usage_in_bytes", maxResidue) || !reset(peakV1) {
			return false
		}
		if _, counted := d.counters[swapPeakV1]; counted && !reset(swapPeakV1) {
			return false
		}
	}
	if d.has(CPUAcct) && !reset(cpuV1) {
		return false
	}
	// What the last attempt used of this period's quota is not the next one's.
	if !d.has(CPU) || lim.CPUMillis == 0 {
		return true
	}
	return d.rewrite(quotaV1, quota(lim.quotaMillis())) == nil
}
