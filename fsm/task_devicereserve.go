package fsm

import "sync"

// A node keeps some CPUs and memory for tasks with a device. If it does so only by default, a task
// that no node could run otherwise may take them.

// ReserveWaiver knows the tasks that no worker could run, even when idle, within its reserve.
type ReserveWaiver struct {
	fleet []WorkerView // those that take tasks, and one of each pool; none has a Waiver

	mu    sync.RWMutex // leaf
	known map[waivedShape]bool
}

// waivedShape has the sizes because callers may change those of a shape between two questions.
type waivedShape struct {
	shape *Shape
	size  Resources
}

// ReserveWaiver returns nil unless some worker or pool has a reserve by default.
func (s *State) ReserveWaiver() *ReserveWaiver {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.reserveWaiver()
}

func (m *machine) reserveWaiver() *ReserveWaiver {
	if m.cluster.Level < waiverLevel {
		return nil
	}
	var pools []WorkerView
	wanted := false
	for record := range Pools.Scan(m, "", "") {
		w := record.Worker()
		w.Namespaces = m.enforced(w.Namespaces)
		pools = append(pools, w)
		wanted = wanted || w.Devices.KeptByDefault
	}
	for _, n := range m.nodeOrder {
		wanted = wanted || n.devices.KeptByDefault
	}
	if !wanted {
		return nil
	}
	fleet := make([]WorkerView, 0, len(m.nodeOrder)+len(pools))
	for _, n := range m.nodeOrder {
		if m.takesTasks(n) {
			w := m.workerView(n, 0)
			w.Disk = m.workerDisk(n)
			w.Disk.Full = false // that passes
			fleet = append(fleet, w)
		}
	}
	return &ReserveWaiver{fleet: append(fleet, pools...), known: map[waivedShape]bool{}}
}

func (r *ReserveWaiver) covers(s *Shape) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := waivedShape{s, s.Reservation()}
	covered, known := r.known[key]
	if !known {
		covered = true
		for i := 0; covered && i < len(r.fleet); i++ {
			covered = !r.fleet[i].CouldRun(s)
		}
		r.known[key] = covered
	}
	return covered
}

// needsWaiver reports whether a task is too large for the worker only because of a default reserve.
func (w *WorkerView) needsWaiver(s *Shape) bool {
	d := &w.Devices
	if !d.KeptByDefault || s.Devices != "" {
		return false
	}
	cpu, memory := int64(s.CPUMillis), int64(s.ReservedBytes())
	fitsWhole := cpu <= w.TotalCPUMillis && memory <= w.TotalMemoryBytes
	fitsRest := cpu <= w.TotalCPUMillis-d.KeptCPUMillis && memory <= w.TotalMemoryBytes-d.KeptMemoryBytes
	return fitsWhole && !fitsRest
}

// WaivesReserve reports whether a task without a device may take what the worker keeps for those with one.
func (w *WorkerView) WaivesReserve(s *Shape) bool {
	return w.Devices.Waiver != nil && w.needsWaiver(s) && w.Devices.Waiver.covers(s)
}

// FreeFor returns the free capacity that a task may take.
func (w *WorkerView) FreeFor(s *Shape) (cpuMillis, memoryBytes int64) {
	if w.WaivesReserve(s) {
		return w.FreeCPUMillis, w.FreeMemoryBytes
	}
	cpu, memory := w.Devices.Withheld(s)
	return w.FreeCPUMillis - cpu, w.FreeMemoryBytes - memory
}

// TotalFor returns the capacity that a task could take if the worker were idle.
func (w *WorkerView) TotalFor(s *Shape) (cpuMillis, memoryBytes int64) {
	if s.Devices != "" || w.WaivesReserve(s) {
		return w.TotalCPUMillis, w.TotalMemoryBytes
	}
	return w.TotalCPUMillis - w.Devices.KeptCPUMillis, w.TotalMemoryBytes - w.Devices.KeptMemoryBytes
}
