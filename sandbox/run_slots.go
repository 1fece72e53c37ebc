package sandbox

// slots hands out users 1 to n-1 in turn, so that one is reused as late as
// possible. User 0 is the launcher.
type slots struct {
	used []bool
	next int
	free int
}

func newSlots(n int) slots { return slots{used: make([]bool, n), next: 1, free: n - 1} }

func (s *slots) take() (int, bool) {
	if s.free == 0 {
		return 0, false
	}
	for s.used[s.next] || s.next == 0 {
		s.next = (s.next + 1) % len(s.used)
	}
	uid := s.next
	s.used[uid] = true
	s.next = (s.next + 1) % len(s.used)
	s.free--
	return uid, true
}

func (s *slots) give(uid int) { s.used[uid] = false; s.free++ }
