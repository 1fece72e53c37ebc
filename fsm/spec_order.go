package fsm

import "cmp"

// Rank orders one user's tasks: by priority, and then ordinary ones, sweeps and preemptible ones. Higher goes first.
func (s *Shape) Rank() int { return s.rankAt(s.Priority) }

// rankAt is Rank with another priority.
func (s *Shape) rankAt(priority uint8) int {
	if s.Sweep && !s.Preemptible {
		return rank(priority, false) - 1
	}
	return rank(priority, s.Preemptible)
}

// CompareOwn is negative if the first of two tasks of one user starts before the second.
func CompareOwn(a *Shape, aID TaskID, b *Shape, bID TaskID) int {
	return cmp.Or(cmp.Compare(b.Rank(), a.Rank()), cmp.Compare(aID, bID))
}

// rank leaves a place for sweeps between the two kinds.
func rank(priority uint8, preemptible bool) int {
	if preemptible {
		return 3 * int(priority)
	}
	return 3*int(priority) + 2
}
