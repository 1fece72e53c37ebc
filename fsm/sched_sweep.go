package fsm

import "slices"

// SweepPriority returns the priority with which tasks start after their owner's other work, given
// the one that they would have had. Zero is below every cap, and counts as the default against other users.
func (s *State) SweepPriority(namespace, owner string, asked int) int {
	if asked > DefaultPriority { // it is meant to go before other users
		return asked - 1
	}
	// In these cases a lower priority would wait for running tasks that it may otherwise preempt.
	yieldsToOthers := s.RequireLevel(publicPreemptionLevel, "").Code != OK
	yieldsToOwn := slices.ContainsFunc(s.HoldingsIn(ShapeNamespace(namespace)), func(h Holding) bool { return h.Owner == owner && h.Shape.Preemptible })
	if yieldsToOthers || yieldsToOwn {
		return asked
	}
	return 0
}
