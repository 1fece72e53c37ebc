package fsm

import "cmp"

// Rank orders one user's tasks: by priority, and then ordinary before preemptible. Higher goes first.
func (s *Shape) Rank() int { return rank(s.Priority, s.Preemptible) }

// CompareOwn is negative if the first of two tasks of one user starts before the second.
func CompareOwn(a *Shape, aID TaskID, b *Shape, bID TaskID) int {
	return cmp.Or(cmp.Compare(b.Rank(), a.Rank()), cmp.Compare(aID, bID))
}

func rank(priority uint8, preemptible bool) int {
	if preemptible {
		return 2 * int(priority)
	}
	return 2*int(priority) + 1
}
