package worker

import (
	"context"

	"holdfast/fsm"
)

// SelfChecker is an Executor that can tell its node's failures from a task's.
type SelfChecker interface {
	// NodeFault returns the node's own failure that explains an attempt's end, or nil.
	// With one, the attempt is lost, and the task may run elsewhere.
	NodeFault(ctx context.Context, e Ending) error
}

// Ending describes an attempt that has ended by itself.
type Ending struct {
	Spec          *fsm.Spec
	Exit          Exit
	Started       bool // it had a sandbox
	OutputDropped bool // by the node, and not for the spec's limit
}

// blameNode returns an attempt's exit, which is a loss if the node has caused it.
func (w *Worker) blameNode(ctx context.Context, a *attempt, e Ending) Exit {
	checker, ok := w.cfg.Executor.(SelfChecker)
	if !ok {
		return e.Exit
	}
	w.mu.Lock()
	forced := a.forced != fsm.EndNone
	if a.timeout != nil {
		a.timeout.Stop() // the verdict's time is not the task's
	}
	w.mu.Unlock()
	if forced {
		return e.Exit
	}
	exit := e.Exit
	if err := checker.NodeFault(ctx, e); err != nil {
		exit.Reason = fsm.EndLost
		exit.Code = 0
		exit.Signal = ""
		exit.Message = "its node failed: " + err.Error()
	}
	return exit
}
