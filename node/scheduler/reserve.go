package scheduler

import (
	"slices"
	"time"

	"holdfast/fsm"
)

const (
	// reserveRecheck is how soon the loop notices that a reservation has lapsed.
	reserveRecheck = time.Second
	// maxReserveScans bounds how many workers' attempts one plan examines.
	maxReserveScans = 1024
)

// rank orders classes by priority, and puts first those that hold a reservation.
// They have had their turn, so a change of shares cannot take it back.
func (p *pending) rank() int {
	priority := int(p.tenant.Quota.CapPriority(p.shape.Priority)) // it may have been queued before the cap
	if p.holds {
		return 2*priority + 1
	}
	return 2 * priority
}

// reserves reports whether capacity or quota is being kept idle.
func (p *planner) reserves(view fsm.PlanView) bool {
	return len(p.reserved) > 0 || slices.ContainsFunc(view.Namespaces, func(n fsm.NamespaceView) bool { return n.Reserved })
}

// block sets aside a class whose next task fits nowhere.
func (p *planner) block(class *pending) {
	if class.holds {
		p.reserve(class)
	} else if p.past.state != nil && len(class.eligible) > 0 {
		p.blocked = append(p.blocked, class)
	}
}

// reserveAgainst is called before a task overtakes blocked ones on a worker. It
// reports whether one of them has reserved capacity instead.
func (p *planner) reserveAgainst(worker int) (reserved bool) {
	p.blocked = slices.DeleteFunc(p.blocked, func(class *pending) bool {
		if _, eligible := slices.BinarySearch(class.eligible, worker); reserved || !eligible {
			return false
		}
		reserved = p.reserve(class)
		return true
	})
	return reserved
}

// reserve takes the capacity for a class's next task from the worker that is
// closest to having it, so that later tasks get only what is left beyond that.
//
// Run times are unknown, so an attempt that is older than half of the task's wait
// is assumed to go on, and a worker on which such attempts leave too little is not
// reserved. So a service never keeps a worker idle for long, and tasks of any
// bounded length are eventually waited for.
func (p *planner) reserve(class *pending) bool {
	task, cpu, memory := class.tasks[0].ID, int64(class.shape.CPUMillis), int64(class.shape.ReservedBytes())
	delete(p.past.reserved, task)
	since, ok := p.past.state.ReadySince(task)
	if !ok || p.now-since < int64(fsm.ReserveAfter) {
		return false
	}
	var best *worker
	var least float64
	for _, i := range class.eligible {
		w := &p.workers[i]
		missing := w.missing(class.shape)
		if totalCPU, totalMemory := w.TotalFor(class.shape); totalCPU < cpu || totalMemory < memory || best != nil && missing >= least || p.scans == maxReserveScans || slices.Contains(p.reserved, w) {
			continue
		}
		p.scans++
		if later := p.withOnlyOlder(w, since+(p.now-since)/2); later.fits(class.shape) {
			best, least = w, missing
		}
	}
	if best == nil {
		return false
	}
	best.setAside(class.shape)
	p.charge(class.tenant, class.shape)
	p.reserved, p.past.reserved[task] = append(p.reserved, best), true
	return true
}

// missing is the largest part that a worker lacks now of anything that a task wants.
func (w *worker) missing(shape *fsm.Shape) float64 {
	cpu, memory, disk := int64(shape.CPUMillis), int64(shape.ReservedBytes()), shape.DiskBytes
	freeCPU, freeMemory := w.FreeFor(shape)
	missing := max(fraction(cpu-freeCPU, cpu), fraction(memory-freeMemory, memory), fraction(disk-w.Disk.Free(), disk))
	for kind, units := range shape.Devices.All() {
		missing = max(missing, fraction(units-w.Devices.Free().Count(kind), units))
	}
	return missing
}

// withOnlyOlder returns a worker as it would be with only the attempts that started before a time.
func (p *planner) withOnlyOlder(w *worker, before int64) worker {
	later := *w
	heldCPU, heldMemory := p.past.state.HeldSince(w.ID, before)
	later.FreeCPUMillis = w.TotalCPUMillis - heldCPU
	later.FreeMemoryBytes = w.TotalMemoryBytes - heldMemory
	later.FreeSlots = 1
	later.Disk.UsedBytes = p.past.state.DiskHeldSince(w.ID, before)
	later.Devices.Used = p.past.state.DevicesHeldSince(w.ID, before)
	return later
}

// setAside is take for a task that does not fit yet. It leaves what is kept for tasks with a device.
func (w *worker) setAside(shape *fsm.Shape) {
	cpu, memory := w.Devices.Withheld(shape)
	keptCPU, keptMemory := min(cpu, w.FreeCPUMillis), min(memory, w.FreeMemoryBytes)
	w.take(shape)
	if keptCPU > 0 {
		w.FreeCPUMillis = max(w.FreeCPUMillis, keptCPU)
	}
	if keptMemory > 0 {
		w.FreeMemoryBytes = max(w.FreeMemoryBytes, keptMemory)
	}
}
