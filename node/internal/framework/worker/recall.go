package worker

import (
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

// recall gives back what the leader asks for. Attempts start under the same lock, so each
// either has begun or never will.
func (w *Worker) recall(s *session, m *protocol.Revoke) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.session != s {
		return // the next one asks again
	}
	for _, r := range m.Recalls {
		w.recallOne(r)
	}
	w.dropEnded()
}

// GiveBackWaiting returns to the queue the attempts that have not begun, such as the rest
// of a batch, and for which why has a reason. That function must not call the worker.
func (w *Worker) GiveBackWaiting(why func(Run) string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.queue {
		if reason := why(Run{Key: a.key, Owner: a.owner, Spec: a.spec, Batch: a.batch}); reason != "" {
			w.giveBack(a, reason)
		}
	}
	w.dropEnded()
}

// dropEnded requires mu.
func (w *Worker) dropEnded() {
	w.queue = slices.DeleteFunc(w.queue, func(a *attempt) bool { return a.phase == ended })
}

// recallOne leaves an attempt that it ends in the queue. It and the following unexported methods require mu.
func (w *Worker) recallOne(r protocol.Recall) {
	a := w.attempts[r.Key]
	if a == nil && w.returned[r.Key] == nil && w.started.last(r.Key.Task) < r.Key.Attempt { // its assignment is still to come
		w.started.add(r.Key)
		a = &attempt{key: r.Key, spec: &fsm.Spec{}}
		w.attempts[r.Key] = a
	}
	switch {
	case a == nil:
	case a.phase == waiting:
		w.giveBack(a, r.Why)
	case a.phase == running && r.Dismiss:
		a.dismiss()
	case a.phase == running && r.Preempt:
		a.interrupt(fsm.EndPreempted, r.Why)
	case a.phase == running && r.Requeue:
		a.interrupt(fsm.EndRequeued, r.Why)
	case a.phase == running && r.Stop:
		a.interrupt(fsm.EndShutdown, r.Why)
	}
}

// giveBack ends an attempt that has not begun.
func (w *Worker) giveBack(a *attempt, why string) {
	a.unstarted = true
	if a.ticket != 0 {
		w.noteReturn(a)
	}
	w.finish(a, fsm.AttemptResult{Reason: fsm.EndShutdown, Message: why})
}

// loseUnstarted is giveBack for a fault of this node.
func (w *Worker) loseUnstarted(a *attempt, why string) {
	if a.ticket != 0 {
		w.giveBack(a, why)
		return
	}
	a.noteNeverRan(fsm.EndLost)
	w.finish(a, fsm.AttemptResult{Reason: fsm.EndLost, Message: why})
}

// noteNeverRan is for an attempt whose command has certainly not begun. If its node has ended it,
// even a task that must not be repeated gets another. A workspace counts its losses regardless.
func (a *attempt) noteNeverRan(reason fsm.EndReason) {
	if a.spec.Workspace == "" && (reason == fsm.EndLost || reason == fsm.EndShutdown) {
		a.unstarted = true
	}
}

// checkpoint interrupts the commands that resume from their outputs.
func (w *Worker) checkpoint(why string) {
	for _, a := range w.live {
		if a.spec.Resume && a.spec.Shape.OnLost == fsm.OnLostRetry {
			a.interrupt(fsm.EndShutdown, why)
		}
	}
}

// AwaitGang is for a member 0 whose command has ended, while those of the others go on. Until done
// is called, the attempt can be stopped as if its own still ran, which StopReason then shows.
func (r Run) AwaitGang() (done func()) {
	set := func(awaits bool) {
		if r.worker == nil {
			return
		}
		r.worker.mu.Lock()
		defer r.worker.mu.Unlock()
		r.attempt.awaitsGang = awaits
	}
	set(true)
	return func() { set(false) }
}

// commandsEnded reports whether all that is left of an attempt is to store its result.
func (a *attempt) commandsEnded() bool { return !a.exitedAt.IsZero() && !a.awaitsGang }

// interrupt stops a command with its own grace. One that has ended keeps its result.
func (a *attempt) interrupt(reason fsm.EndReason, why string) {
	if a.forced != fsm.EndNone || a.commandsEnded() {
		return
	}
	a.end(reason, true)
	a.why = why
	a.unwanted = false // its outputs are the checkpoint
}

// Preempt stops a preemptible attempt for a need that only this node knows of, and gives back the
// rest of its batch. With urgent, a command that has not ended gets no further grace.
func (r Run) Preempt(why string, urgent bool) {
	w, a := r.worker, r.attempt
	if w == nil || !r.Spec.Shape.Preemptible {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, next := range w.queue {
		if a.batch != nil && next.batch == a.batch {
			w.giveBack(next, why)
		}
	}
	w.dropEnded()
	if a.phase != running {
		return
	}
	a.interrupt(fsm.EndPreempted, why)
	if urgent {
		a.endGrace()
	}
}

// endGrace kills a command that is being stopped. Unlike a kill of the attempt, that
// leaves it to store its outputs, which may hold a finished checkpoint.
func (a *attempt) endGrace() {
	now := time.Now()
	if a.killed() || !a.exitedAt.IsZero() || !now.Before(a.graceEnds) {
		return
	}
	a.graceEnds = now
	a.sandbox.Stop(0)
}

// Preempted reports whether the attempt has been stopped for other work. Its task will run again,
// whatever its command returns.
func (r Run) Preempted() bool { return r.StopReason() == fsm.EndPreempted }

// StopReason returns why the worker is ending the attempt, or EndNone.
func (r Run) StopReason() fsm.EndReason {
	if r.worker == nil {
		return fsm.EndNone
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.attempt.forced
}
