package workspace

import (
	"cmp"
	"slices"
	"time"

	"holdfast/node/internal/share"
)

const (
	memoryReason = "stopped to free its node's memory"
	// urgentPart says how far beyond the node's offer its sandboxes may be before they get
	// no grace. The kernel begins to kill, in any namespace, at twice as much or more.
	urgentPart = 32
)

// guardMemory stops workspaces at once when all sandboxes together near their limit. It
// returns how soon that could happen.
func (s *Service) guardMemory(now time.Time) time.Duration {
	spare := s.host.MemoryBytes + s.host.MemoryBytes/urgentPart - s.host.SandboxMemory()
	if spare >= 0 {
		return timeToFill(spare)
	}
	running := s.running()
	for _, in := range running {
		in.observe(now)
	}
	available := s.availableMemory()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range running {
		if in.evicted && in.ending != nil {
			in.cutGrace()
		}
	}
	for _, in := range overMemory(running, available) {
		in.evict(memoryReason, 0)
	}
	return minGuardInterval
}

// availableMemory is what tasks have not reserved.
func (s *Service) availableMemory() int64 { return s.host.MemoryBytes - s.sessions.ReservedMemory() }

// overMemory returns the workspaces to stop, so that the others fit into the available
// memory: each time the longest idle one of the namespace that holds most. The caller holds mu.
func overMemory(running []*instance, available int64) (victims []*instance) {
	candidates := slices.DeleteFunc(slices.Clone(running), func(in *instance) bool {
		return !in.Spec.Durable || in.evicted || in.ending != nil && !in.awake
	})
	excess := -available
	for _, in := range candidates {
		excess += in.load.MemoryBytes()
	}
	if excess <= 0 {
		return nil
	}
	held := share.Holdings{}
	for _, in := range candidates {
		held[in.namespace()] += in.load.MemoryBytes()
	}
	// Stopping one that holds next to nothing would not help.
	negligible := excess / int64(max(100, 2*len(running)))
	candidates = slices.DeleteFunc(candidates, func(in *instance) bool { return in.load.MemoryBytes() < negligible })
	slices.SortFunc(candidates, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(min(a.sessions, 1), min(b.sessions, 1)), a.usedAt.Compare(b.usedAt))
	})
	for largest := held.Largest(); excess > 0 && largest != ""; largest = held.Largest() {
		i := slices.IndexFunc(candidates, func(in *instance) bool { return in.namespace() == largest })
		if i < 0 {
			delete(held, largest)
			continue
		}
		victim := candidates[i]
		candidates = slices.Delete(candidates, i, i+1)
		victims = append(victims, victim)
		held[largest] -= victim.load.MemoryBytes()
		excess -= victim.load.MemoryBytes()
	}
	return victims
}
