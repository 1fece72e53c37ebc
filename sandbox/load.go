package sandbox

import (
	"fmt"
	"time"
)

// Load is what a running sandbox uses.
type Load struct {
	CPU           time.Duration // so far
	Quiet         bool          // its processes are known to be idle, and CPU grows only by its runtime's own work
	Processes     int           // including its own
	ResidentBytes int64         // without the page cache
	KernelBytes   int64         // besides those: buffers of sockets and pipes, page tables and the like
	MemoryKills   int64         // of its processes so far
}

// MemoryBytes is all the memory that the machine cannot take back while the sandbox runs.
func (l Load) MemoryBytes() int64 { return l.ResidentBytes + l.KernelBytes }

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

// LimitsReached returns a Result with only TmpFull, ShmFull and PIDsReached, as they are so far.
func (s *Sandbox) LimitsReached() (r Result) {
	s.withGroup(func() { r.PIDsReached = s.group.PIDsReached() })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteFull()
	r.TmpFull, r.ShmFull = s.tmpFull, s.shmFull
	return r
}

// LimitMemory bounds all sandboxes together. At the limit the kernel kills the largest
// process of any of them, and its result says that the machine ran out of memory.
func (r *Runtime) LimitMemory(bytes int64) error {
	if r.cgroups == nil {
		return nil // nothing can run
	}
	if err := r.cgroups.LimitMemory(bytes); err != nil {
		return fmt.Errorf("limit the memory of all sandboxes: %w", err)
	}
	return nil
}

// MemoryBytes returns the sum of Load.MemoryBytes over all sandboxes.
func (r *Runtime) MemoryBytes() int64 {
	if r.cgroups == nil {
		return 0
	}
	return r.cgroups.MemoryBytes()
}
