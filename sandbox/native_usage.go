package sandbox

import "holdfast/sandbox/cgroup"

// Load returns the current figures, or zeros once the sandbox has ended.
func (s *Sandbox) Load() (l Load) {
	s.withGroup(func() {
		pids, _ := s.group.PIDs() // an error counts as none
		l.Processes = len(pids)
		l.CPU, _ = s.group.CPU()
		l.ResidentBytes, l.KernelBytes = s.group.Memory()
		l.MemoryKills = s.group.OOMKills()
	})
	return l
}

// LimitsReached returns a Result with only TmpFull, ShmFull, TmpTookMemory and the limits on processes, as they are so far.
func (s *Sandbox) LimitsReached() (r Result) {
	var killed bool
	s.withGroup(func() {
		s.notePIDs(&r)
		killed = s.group.OOMKills() > 0
	})
	r.TmpTookMemory = killed && s.tmpTakesMemory()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteFull()
	r.TmpFull, r.ShmFull = s.tmpFull, s.shmFull
	return r
}

// Usage implements Meter.
func (s *Sandbox) Usage() (u Usage) {
	s.withGroup(func() { u = s.gauge.usage(s.group.Usage(), 0) })
	return u
}

// Caveats implements Meter.
func (s *Sandbox) Caveats() (weaker, notEnforced []string) {
	s.withGroup(func() { notEnforced = s.group.NotEnforced() })
	return s.missingLayers(), notEnforced
}

// ReachedLimit implements LimitWatcher.
func (s *Sandbox) ReachedLimit() (reached bool) {
	s.withGroup(func() {
		reached = s.group.OOMKills() > 0 || s.refusals.Refusal(s.group) != cgroup.Refusal{} || s.scratchBounds.exceededBy(s.scratch)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteFull()
	return reached || s.tmpFull || s.shmFull
}
