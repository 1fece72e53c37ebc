package fsm

import "time"

// StartLatencies returns how long tasks waited for their only attempt. It looks at
// the newest limit tasks that finished after cursor, and returns the next cursor.
func (s *State) StartLatencies(cursor uint64, limit int) (waits []time.Duration, next uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for t := s.m.finished.tail; t != nil && t.finishSeq > cursor && limit > 0; t, limit = t.prev, limit-1 {
		if t.attempt == 1 {
			waits = append(waits, time.Duration(t.startedAt-t.submittedAt))
		}
	}
	return waits, s.m.finishSeq
}
