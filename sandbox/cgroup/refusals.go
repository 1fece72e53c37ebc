package cgroup

import "slices"

// A fork can be refused at a group's own limit, or at one above it that all attempts share: that of
// boundPIDs, a unit's or a container's. v1, and v2 before Linux 6.11, count both in the group that forked.
// Later kernels count a refusal in the group whose limit was hit, and do not tell who forked.

// localPIDEvents is where those later kernels count it.
const localPIDEvents = "pids.events.local"

// Refusal says which limit has refused a process or a thread. The zero value stands for none.
type Refusal struct {
	Own bool // the group's
	// Shared is a limit above the group. The process may have been another attempt's.
	Shared bool
	Dir    string // of the shared limit, if it is known
	Max    int64  // the limit in force, if it is known
}

// RefusalWatch has the counts from before an attempt or a command.
type RefusalWatch struct {
	above  []groupDir
	shared []int64 // for each of those
	own    int64
}

// WatchRefusals must precede the work that it is for. g may be nil for a group without any so far.
func (m *Manager) WatchRefusals(g *Group) RefusalWatch {
	var w RefusalWatch
	for _, h := range m.hier {
		if len(h.above) > 0 {
			w.above = h.above
		}
	}
	for _, d := range w.above {
		w.shared = append(w.shared, d.refusedAtOwnLimit())
	}
	if g != nil {
		w.own = g.refusedPIDs()
	}
	return w
}

func (d groupDir) refusedAtOwnLimit() (refused int64) {
	if _, counted := d.counters[localPIDEvents]; counted {
		refused, _ = d.field(localPIDEvents, "max")
	}
	return refused
}

// Refusal returns what has happened since then. A group's own limit comes first.
func (w RefusalWatch) Refusal(g *Group) Refusal {
	counted := g.refusedPIDs() > w.own
	if counted && g.dirOf(PIDs).mayHaveMetPIDs() {
		limit, _ := g.dirOf(PIDs).number("pids.max")
		return Refusal{Own: true, Max: limit}
	}
	hit := -1
	for i, d := range slices.Backward(w.above) {
		if d.refusedAtOwnLimit() > w.shared[i] || counted && d.mayHaveMetPIDs() {
			hit = i
		}
	}
	if hit < 0 {
		return Refusal{Shared: counted} // at a limit above those that this process can see
	}
	limit, _ := w.above[hit].number("pids.max")
	return Refusal{Shared: true, Dir: w.above[hit].path, Max: limit}
}

// mayHaveMetPIDs is true for any limit before Linux 6.1, which keeps no peak. Forks
// on several CPUs race for the peak, which so can be a little too low.
func (d groupDir) mayHaveMetPIDs() bool {
	limit, limited := d.number("pids.max")
	peak, kept := d.number("pids.peak")
	return limited && (!kept || peak >= limit-limit/16)
}
