package worker

import (
	"context"
	"time"

	"holdfast/fsm"
)

// Drain ends the worker's work politely: it takes no new attempts, lets the
// running ones go on for grace, then stops them (each with its own kill grace)
// with EndShutdown, and returns when all ends are reported, or with ctx's
// error. Tasks that resume from a checkpoint are stopped at once, and a command
// that has ended keeps its result. Tell the cluster first (fsm.DrainNode),
// otherwise it goes on assigning what is turned down here.
func (w *Worker) Drain(ctx context.Context, grace time.Duration) error {
	return w.DrainExcept(ctx, grace, func(*fsm.Spec) bool { return false })
}

// DrainExcept is Drain, but leaves it to the caller to end the attempts that spare selects.
func (w *Worker) DrainExcept(ctx context.Context, grace time.Duration, spare func(*fsm.Spec) bool) error {
	w.mu.Lock()
	w.draining = true
	for _, a := range w.queue {
		w.giveBack(a, "the node is shutting down")
	}
	w.queue = nil
	w.checkpoint("the node shut down, and stopped the task so that it resumes from its outputs")
	w.mu.Unlock()

	graced, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	if w.await(graced, func() bool { return len(w.live) == 0 }) != nil {
		w.mu.Lock()
		for _, a := range w.live {
			if !spare(a.spec) && !a.commandsEnded() {
				a.end(fsm.EndShutdown, true)
			}
		}
		w.mu.Unlock()
	}
	return w.await(ctx, func() bool { return len(w.attempts)+len(w.returned) == 0 })
}

// GiveUpResults ends the attempts that keep a result which they cannot store, so that their
// tasks can run elsewhere at once. It reports whether there were any. It leaves a result that is on the
// disk to the next incarnation, if there is no leader or the task must not run again.
func (w *Worker) GiveUpResults() (some bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.live {
		runsOnce := a.stored != nil && fsm.MustNotRepeat(&a.spec.Shape, a.stored.Spec)
		waitsForRestart := runsOnce || a.outlastsRestart() && !w.leased()
		if a.keeping && !waitsForRestart {
			a.end(fsm.EndShutdown, false)
			some = true
		}
	}
	return some
}

// Finishing reports whether a shutdown has a reason to wait: a command is within its
// grace, or its files are being stored, and there is a leader to take the result.
func (w *Worker) Finishing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.leased() {
		return false
	}
	for _, a := range w.live {
		storing := !a.exitedAt.IsZero()
		if !a.killed() && (storing || time.Now().Before(a.graceEnds)) {
			return true
		}
	}
	return false
}
