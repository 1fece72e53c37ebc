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
	a.timeout = time.AfterFunc(a.runTimeout-w.cfg.Now().Sub(a.beganAt), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if a.phase == running {
			a.end(fsm.EndTimeout, true)
		}
	})
}

// updateTimeout adopts the run timeout of a repeated assignment. The caller holds mu.
func (w *Worker) updateTimeout(a *attempt, encoded []byte) {
	var spec fsm.Spec
	if a.phase == ended || fsm.Unmarshal(encoded, &spec) != nil || spec.Shape.RunTimeout == a.runTimeout {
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
