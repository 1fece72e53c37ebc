package worker

import (
	"time"

	"holdfast/fsm"
)

// armTimeout starts the timer of an attempt whose sandbox has begun. The caller holds mu.
func (w *Worker) armTimeout(a *attempt) {
	if a.runTimeout == 0 {
		return
	}
	wait := w.timeLeft(a)
	if a.suspended {
		wait = max(wait, w.lease/fenceParts) // what is left does not shrink
	}
	a.timeout = time.AfterFunc(wait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case a.phase != running || !a.exitedAt.IsZero() || a.runTimeout == 0 || a.killed():
		case w.timeLeft(a) > time.Millisecond: // it has been suspended, or has got more time
			w.armTimeout(a)
		default:
			if a.forced == fsm.EndNone {
				a.timedOutAfter = a.runTimeout
			}
			a.end(fsm.EndTimeout, true)
		}
	})
}

func (w *Worker) timeLeft(a *attempt) time.Duration {
	return a.runTimeout + a.overtime - w.clockOf(a).Sub(a.beganAt)
}

// lateOutputTime is more than a sandbox gives the processes that its command has left.
const lateOutputTime = 90 * time.Second

// CommandExited keeps the run timeout from ending an attempt whose command has exited in time.
// It only postpones the timeout, because the news may come from inside the sandbox.
func (r Run) CommandExited() {
	if r.worker == nil {
		return
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	r.attempt.overtime = lateOutputTime
}

// TimeLeft returns how much longer the command may run. Suspended time does not count.
// ok is false without a run timeout, and unless the command is running.
func (r Run) TimeLeft() (left time.Duration, ok bool) {
	if r.worker == nil {
		return 0, false
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	a := r.attempt
	if a.runTimeout == 0 || a.sandbox == nil || !a.exitedAt.IsZero() {
		return 0, false
	}
	return max(0, r.worker.timeLeft(a)), true
}

// OutOfTime reports whether the grace of the attempt's stop has ended or, without a stop, its run timeout has
// passed. Unlike the timeout itself, it also applies after StopTimeout.
func (r Run) OutOfTime() bool {
	if r.worker == nil {
		return false
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	a := r.attempt
	if !a.graceEnds.IsZero() {
		return !time.Now().Before(a.graceEnds)
	}
	return a.runTimeout > 0 && r.worker.timeLeft(a) <= a.overtime
}

// adoptUpdate takes the run timeout and the priority of a repeated assignment. The caller holds mu.
func (w *Worker) adoptUpdate(a *attempt, encoded []byte) {
	var spec fsm.Spec
	if a.phase == ended || fsm.Unmarshal(encoded, &spec) != nil {
		return
	}
	a.priority = spec.Shape.Priority
	poke(a.updates)
	if spec.Shape.RunTimeout == a.runTimeout {
		return
	}
	a.runTimeout = spec.Shape.RunTimeout
	if a.sandbox == nil || !a.exitedAt.IsZero() {
		return // the command has not begun, or has ended in time
	}
	if a.timeout == nil || a.timeout.Stop() {
		w.armTimeout(a)
	}
}

// lengthenTolerance adopts the tolerance of a repeated assignment, which the leader sends only once it is
// committed. The attempt's deadline moves with the next renewal. The caller holds mu, and a lease.
func (a *attempt) lengthenTolerance(t fsm.Tolerance) {
	a.tolerance = fsm.Tolerance{Least: max(a.tolerance.Least, t.Least), Most: max(a.tolerance.Most, t.Most)}
}

// Timeout returns the attempt's run timeout, which an update of its job can change
// from that of Spec. It is 0 if there is none.
func (r Run) Timeout() time.Duration {
	if r.worker == nil {
		return r.Spec.Shape.RunTimeout
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.attempt.runTimeout
}

// Tolerance returns how long the attempt may now run without a leader.
func (r Run) Tolerance() time.Duration {
	if r.worker == nil {
		return r.Spec.Shape.Tolerance().At(0)
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.attempt.tolerance.At(r.worker.clockOf(r.attempt).Sub(r.attempt.beganAt))
}

// Priority is like Timeout, for the attempt's priority.
func (r Run) Priority() uint8 {
	if r.worker == nil {
		return r.Spec.Shape.Priority
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.attempt.priority
}

// Updates tells one receiver that Timeout or Priority may have changed, or that a suspension has postponed the timeout.
func (r Run) Updates() <-chan struct{} {
	if r.worker == nil {
		return nil
	}
	return r.attempt.updates
}
