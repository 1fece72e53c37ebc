package worker

import (
	"time"

	"holdfast/fsm"
)

// deadline is when an attempt must stop unless the lease is renewed. All
// functions in this file but loseLease require mu.
func (w *Worker) deadline(a *attempt) time.Time {
	if a.ticket != 0 { // the leader grants an early task no extension
		return w.granted
	}
	return w.granted.Add(a.tolerance.Extension(w.lease, a.startedAt, w.leaseTime))
}

// fenceExtended suspends or kills the attempts whose extensions are over, on a
// worker without a lease. It returns how many are left.
func (w *Worker) fenceExtended() (survivors int) {
	for _, a := range w.live {
		w.enforceDeadline(a)
		if a.forced != fsm.EndLost {
			survivors++
		}
	}
	return survivors
}

// nextFence returns how long a worker without a lease may wait to look again.
func (w *Worker) nextFence() time.Duration {
	next, now := w.lease/fenceParts, w.cfg.Now()
	for _, a := range w.live {
		if !a.killed() && !a.suspended {
			next = min(next, w.deadline(a).Sub(now))
		}
	}
	return max(next, time.Millisecond)
}

// loseLease gives up the lease and reports whether any attempt outlives it.
func (w *Worker) loseLease() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropLease()
	poke(w.watchFence)
	return w.fenceExtended() > 0
}
