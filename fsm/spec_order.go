package fsm

import "cmp"

// Rank orders tasks by priority, and then ordinary before preemptible. Higher goes first.
func (s *Shape) Rank() int { return rank(s.Priority, s.Preemptible) }

// OwnRank orders one user's tasks. It is like Rank, with sweeps between the ordinary and the preemptible ones.
func (s *Shape) OwnRank() int { return s.ownRankAt(s.Priority) }

// ownRankAt is OwnRank with another priority.
func (s *Shape) ownRankAt(priority uint8) int {
	if s.Sweep && !s.Preemptible {
		return 2*rank(priority, false) - 1
	}
	return 2 * rank(priority, s.Preemptible)
}

// CompareOwn is negative if the first of two tasks of one user starts before the second.
func CompareOwn(a *Shape, aID TaskID, b *Shape, bID TaskID) int {
	return cmp.Or(cmp.Compare(b.OwnRank(), a.OwnRank()), cmp.Compare(aID, bID))
}

func rank(priority uint8, preemptible bool) int {
	if preemptible {
		return 2 * int(priority)
	}
	return 2*int(priority) + 1
}
