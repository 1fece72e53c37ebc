package workspace

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"holdfast/node/internal/share"
)

const (
	memoryReason = "stopped to free its node's memory"
	// urgentPart says how far beyond the node's offer its sandboxes may be before they get
	// no grace. The kernel begins to kill, in any namespace, at twice as much or more.
	urgentPart = 32
	// lastResortShare is how much of the way from the offer to that limit the node waits for checkpoints.
	lastResortShare = 0.8
)

var errSacrificed = errors.New("its node ran out of memory before they were saved")

// guardMemory stops workspaces at once when all sandboxes together near their limit. It
// returns how soon that could happen.
func (s *Service) guardMemory(now time.Time) time.Duration {
	offer, used := s.host.MemoryBytes, s.host.SandboxMemory()
	spare := offer + offer/urgentPart - used
	if spare >= 0 {
		s.endThrottling()
		return timeToFill(spare)
	}
	running := s.running()
	for _, in := range running {
		in.observe(now)
	}
	available := s.availableMemory()
	lastResort := offer + partOf(s.host.SandboxLimitBytes-offer, lastResortShare)

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range running {
		in.hurried = in.ending != nil
		if in.ending != nil && (in.evicted || in.checkpointed) && !in.awaitsCheckpoint() {
			in.cutGrace()
		}
	}
	for _, in := range overMemory(running, available) {
		in.evict(memoryReason, 0)
	}
	for _, in := range toSacrifice(running, used-lastResort) {
		in.sacrificed = true
		in.cutGrace()
	}
	// Checkpoints take time, in which the others must not take the memory that is left.
	freeing := slices.ContainsFunc(running, func(in *instance) bool { return in.evicted && in.load.MemoryBytes() > 0 })
	for _, in := range running {
		growing := in.throttled || now.Sub(in.grewAt) < monitorInterval
		in.throttle(in.evicted || freeing && growing)
	}
	s.throttling = true
	return minGuardInterval
}

func (s *Service) endThrottling() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.throttling {
		return
	}
	s.throttling = false
	for _, in := range s.instances {
		in.throttle(in.evicted && in.throttled)
	}
}

// toSacrifice returns the evicted workspaces whose checkpoints the node cannot wait for, because
// it is some bytes beyond its last resort. The largest go first. The caller holds mu.
func toSacrifice(running []*instance, excess int64) (victims []*instance) {
	var waiting []*instance
	for _, in := range running {
		switch {
		case !in.evicted || in.ending == nil:
		case in.awaitsCheckpoint() && !in.sacrificed:
			waiting = append(waiting, in)
		default:
			excess -= in.load.MemoryBytes() // it has been killed
		}
	}
	slices.SortFunc(waiting, func(a, b *instance) int { return cmp.Compare(b.load.MemoryBytes(), a.load.MemoryBytes()) })
	for _, in := range waiting {
		if excess > 0 {
			victims = append(victims, in)
			excess -= in.load.MemoryBytes()
		}
	}
	return victims
}

// availableMemory is what tasks have not reserved.
func (s *Service) availableMemory() int64 { return s.host.MemoryBytes - s.sessions.ReservedMemory() }

// overMemory returns the workspaces to stop, so that the others fit into the available
// memory. The caller holds mu.
func overMemory(running []*instance, available int64) []*instance {
	candidates := slices.DeleteFunc(slices.Clone(running), func(in *instance) bool {
		return !in.Spec.Durable || in.evicted || in.ending != nil && !in.awake
	})
	return chooseVictims(candidates, available, func(*instance) bool { return true })
}

// chooseVictims returns eligible candidates, until the others fit into the available memory. Each
// is from the namespace that holds most. Of those without sessions, it takes the ones that keep
// their processes first, and then the longest idle.
func chooseVictims(candidates []*instance, available int64, eligible func(*instance) bool) (victims []*instance) {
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
	negligible := excess / int64(max(100, 2*len(candidates)))
	candidates = slices.DeleteFunc(candidates, func(in *instance) bool { return in.load.MemoryBytes() < negligible || !eligible(in) })
	slices.SortFunc(candidates, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(a.costOfStop(), b.costOfStop()), a.usedAt.Compare(b.usedAt))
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

// costOfStop ranks what its user would notice. The caller holds Service.mu.
func (in *instance) costOfStop() (cost int) {
	if in.sessions > 0 {
		cost += 2
	}
	if !in.canKeepMemory() {
		cost++
	}
	return cost
}
