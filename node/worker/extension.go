package worker

import (
	"time"

	"holdfast/fsm"
)

// deadline is when an attempt must stop unless the lease is renewed. All
// functions in this file but loseLease require mu.
func (w *Worker) deadline(a *attempt) time.Time {
	return w.granted.Add(a.tolerance.Extension(w.lease, a.startedAt, w.leaseTime))
}

// survives reports whether an attempt may run on without a lease.
func (w *Worker) survives(a *attempt) bool {
	end := w.deadline(a)
	return a.forced != fsm.EndLost && end.After(w.granted) && end.After(w.cfg.Now())
}

// fenceExtended suspends or kills the attempts whose extensions are over, on a
// worker without a lease. It returns how many are left.
func (w *Worker) fenceExtended() (survivors int) {
	for _, a := range w.live {
		if a.deadline != nil {
			w.enforceDeadline(a)
		} else if !w.survives(a) {
			a.end(fsm.EndLost, false)
		}
		if a.forced != fsm.EndLost {
			survivors++
		}
	}
	w.holdExtended()
	return survivors
}

// holdExtended serves an executor that is no Suspender, as do hold and outlast.
// It moves the executor's deadline past the end of the lease. That
// deadline covers all sandboxes and never moves back, so it advances by less
// than a lease at a time, and never past that of an attempt not yet killed.
func (w *Worker) holdExtended() {
	until, needed := w.cfg.Now().Add(w.lease-w.lease/marginParts), false
	for _, a := range w.live {
		if a.forced == fsm.EndLost && a.sandbox != nil {
			continue
		}
		needed = true
		if end := w.deadline(a); end.Before(until) {
			until = end
		}
	}
	if needed && len(w.queue) == 0 {
		w.hold(until)
	}
}

func (w *Worker) hold(until time.Time) {
	if w.suspender == nil && until.After(w.held) {
		w.held = until
		w.cfg.Executor.Extend(until)
	}
}

// firstDeadline returns the earliest deadline of the running attempts, or the zero time.
func (w *Worker) firstDeadline() (first time.Time) {
	for _, a := range w.live {
		if end := w.deadline(a); first.IsZero() || end.Before(first) {
			first = end
		}
	}
	return first
}

// outlast lets the sandboxes survive a pause of this process until a moment. The
// executor ends all of them at once, so the least tolerant attempt decides.
func (w *Worker) outlast(until time.Time) {
	if !until.After(w.granted) {
		until = time.Time{}
	}
	w.outlastUntil = until
	if e, ok := w.cfg.Executor.(Outlaster); ok {
		e.Outlast(until)
	}
}

// admitDeadline follows the addition of an attempt to the running ones.
func (w *Worker) admitDeadline(a *attempt) {
	if w.suspender != nil {
		w.giveDeadline(a)
		return
	}
	if end := w.deadline(a); len(w.live) == 1 || end.Before(w.outlastUntil) {
		w.outlast(end)
	}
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
