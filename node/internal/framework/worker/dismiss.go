package worker

import (
	"time"

	"holdfast/fsm"
)

// dismiss stops a service whose users have ended, or a member whose gang has. Unlike every other stop, it leaves the result to
// the executor, and the attempt still wanted. The caller holds mu.
func (a *attempt) dismiss() {
	if a.forced != fsm.EndNone || !a.exitedAt.IsZero() {
		return
	}
	a.dismissed = true
	if a.sandbox == nil && a.spec.Shape.Gang.Size > 0 { // it would wait for the others for ever
		a.end(fsm.EndCancelled, true)
		return
	}
	if a.sandbox == nil || !a.graceEnds.IsZero() { // began catches up
		return
	}
	if a.timeout != nil {
		a.timeout.Stop()
	}
	a.graceEnds = time.Now().Add(a.spec.KillGrace)
	a.sandbox.Stop(a.spec.KillGrace)
}

func (a *attempt) isCancelledWithGrace() bool { return a.forced == fsm.EndCancelled && a.graceful }

// HoldCancel keeps a cancel from stopping the command until release is called, and the grace begins only then.
// cancelled receives when one is held. A kill is never held.
func (r Run) HoldCancel() (cancelled <-chan struct{}, release func()) {
	w, a := r.worker, r.attempt
	if w == nil {
		return nil, func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	a.heldCancel = make(chan struct{}, 1)
	return a.heldCancel, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		a.heldCancel = nil
		if a.isCancelledWithGrace() {
			a.signal()
		}
	}
}

// Dismissed reports whether the attempt is being stopped only because its users have ended, and whether its grace is over.
func (r Run) Dismissed() (dismissed, killed bool) {
	if r.worker == nil {
		return false, false
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	a := r.attempt
	return a.dismissed && a.forced == fsm.EndNone, !time.Now().Before(a.graceEnds)
}

// RunningFor returns for how long the command has run. Suspended time does not count.
func (r Run) RunningFor() time.Duration {
	if r.worker == nil {
		return 0
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	if r.attempt.beganAt.IsZero() {
		return 0
	}
	return r.worker.clockOf(r.attempt).Sub(r.attempt.beganAt)
}
