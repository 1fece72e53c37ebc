package workspace

import (
	"errors"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/node/internal/work/workspace/pressure"
)

const (
	// urgentPart says how far beyond the node's offer its sandboxes may be before they get
	// no grace. The kernel begins to kill, in any namespace, at twice as much or more.
	urgentPart = 32
	// How much of the way from the offer to that limit the node waits for calls, and for checkpoints.
	hurryShare      = 0.6
	lastResortShare = 0.8
)

var errSacrificed = errors.New("its node ran out of memory before they were saved")

// guardMemory stops workspaces at once when all sandboxes together near their limit. It
// returns how soon that could happen.
func (s *Service) guardMemory(now time.Time) time.Duration {
	offered := s.host.Offer()
	offer, used := offered.MemoryBytes, s.host.SandboxMemory()
	spare := offer + offer/urgentPart - used
	if spare >= 0 {
		s.endThrottling()
		return timeToFill(spare)
	}
	s.spares.DropAll()
	running := s.observeAll(now)
	available := s.availableMemory()
	s.reclaimMemory(available, now, true)
	headroom := offered.SandboxLimitBytes - offer

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range running {
		if in.evicted() {
			in.step(urgentEnding(now))
		}
	}
	s.stepEach(s.pressure(available, now).ToEvict(), urgentEnding(now))
	if used > offer+pressure.PartOf(headroom, hurryShare) {
		for _, in := range running {
			in.step(lifecycle.Hurry{})
		}
	}
	lastResort := offer + pressure.PartOf(headroom, lastResortShare)
	s.stepEach(s.pressure(available, now).ToSacrifice(used-lastResort), lifecycle.Sacrifice{})
	s.throttleGrowth(running, now)
	return minGuardInterval
}

// throttleGrowth keeps workspaces from taking the memory that is left while others are being
// evicted. The caller holds mu.
func (s *Service) throttleGrowth(running []*instance, now time.Time) {
	freeing := slices.ContainsFunc(running, func(in *instance) bool { return in.evicted() && in.load.MemoryBytes() > 0 })
	for _, in := range running {
		growing := in.throttled || now.Sub(in.grewAt) < monitorInterval
		in.throttle(in.evicted() && in.life.Closed() || freeing && growing)
	}
	s.throttling = true
}

func (s *Service) endThrottling() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.throttling {
		return
	}
	s.throttling = false
	for _, in := range s.instances {
		in.throttle(in.evicted() && in.life.Closed() && in.throttled)
	}
}

// reclaimMemory preempts the tasks whose memory the workspaces need, and reports whether there are any.
func (s *Service) reclaimMemory(available int64, now time.Time, urgent bool) (stopping bool) {
	attempts := map[fsm.TaskID]*attempt.Attempt{}
	var borrowers []pressure.Borrower
	for a, since := range s.sessions.Preemptible() {
		attempts[a.Key.Task] = a
		borrowers = append(borrowers, pressure.Borrower{
			Task: a.Key.Task, Bytes: int64(a.Spec.Shape.ReservedBytes()), Priority: a.Spec.Shape.Priority, Since: since, Leaving: a.Preempted(),
		})
	}
	if len(borrowers) == 0 {
		return false
	}
	s.mu.Lock()
	victims := s.pressure(available, now).ToPreempt(borrowers)
	s.mu.Unlock()
	for _, v := range victims {
		attempts[v.Task].Preempt("a workspace needed its memory", urgent)
	}
	return len(victims) > 0
}

// availableMemory is what ordinary tasks have not reserved, and other programs have not taken.
func (s *Service) availableMemory() int64 {
	return s.host.Offer().MemoryBytes - s.sessions.ReservedMemory() - s.host.TakenMemory()
}
