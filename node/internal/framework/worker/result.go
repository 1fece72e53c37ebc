package worker

import (
	"cmp"
	"strings"
	"time"

	"holdfast/fsm"
)

// leaveLive follows the end of an attempt's goroutine. The caller holds mu.
func (w *Worker) leaveLive(a *attempt) {
	delete(w.live, a.key.Task)
	w.metrics.running.Dec()
	if a.suspended {
		w.metrics.suspended.Dec()
	}
	if w.until.IsZero() {
		poke(w.watchFence) // it may have held back the executor's deadline
	}
	if w.ctx.Err() != nil && a.forced == fsm.EndNone {
		a.forced = fsm.EndLost
	}
}

// resultOf returns an attempt's result without its logs. The caller holds mu.
func (a *attempt) resultOf(exit Exit, wall, setup time.Duration) fsm.AttemptResult {
	result := fsm.AttemptResult{Reason: exit.Reason, ExitCode: exit.Code, Signal: exit.Signal, Message: exit.Message,
		CPUTime: exit.CPUTime, MemoryPeakBytes: exit.MemoryPeakBytes, MemoryCacheBytes: exit.MemoryCacheBytes, WallTime: wall,
		SetupTime: setup, StoreTime: exit.StoreTime, FilesInMemory: exit.FilesInMemory, Reached: exit.Reached,
		Weaker: exit.Weaker, NotEnforced: exit.NotEnforced, Egress: exit.Egress, Devices: exit.Devices, Programs: exit.Programs}
	requeuedAtTimeout := exit.Reason == fsm.EndRequeued && a.forced == fsm.EndTimeout
	if a.forced != fsm.EndNone && !requeuedAtTimeout {
		result.Reason = a.forced
		result.Message = cmp.Or(a.why, forcedMessage(a.forced))
		if exit.Message != "" && exit.Reason == fsm.EndCancelled {
			// The sandbox that we stopped may know why the task hung.
			result.Message += "; " + exit.Message
		}
	}
	a.explainSuspension(&result)
	return result
}

// judgeLog withholds the success of a command whose log its node has stopped keeping, unless the task accepts
// a cut. After a fault of the disk the task runs again, as after any other of its node. If the logs of running
// tasks have used up their space, that would only happen again, and a tenant must not make a node look faulty.
func judgeLog(exit Exit, spec *fsm.Spec, kept OutputSummary) Exit {
	succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
	logMayBeResult := spec.Workspace == "" && !exit.Dismissed && spec.OnOutputLimit != fsm.OutputTruncate
	if !succeeded || !logMayBeResult || !kept.DiskFailed && !kept.CrowdedOut {
		return exit
	}
	const note = "the command exited with 0, but its node could not keep its log; to accept that, add --on-output-limit truncate (on_output_limit)"
	exit.Message = strings.TrimSuffix(note+"; "+exit.Message, "; ")
	if kept.DiskFailed {
		exit.Reason = fsm.EndLost
	} else {
		exit.Code = fsm.ExitUnpublished
	}
	return exit
}

// addOutput completes a result with what was kept of its logs.
func addOutput(result *fsm.AttemptResult, kept OutputSummary) {
	result.Tail, result.StdoutBytes, result.StderrBytes, result.Truncated = kept.Tail, kept.StdoutBytes, kept.StderrBytes, kept.Truncated
	if kept.Truncated && kept.StdoutWhole {
		result.Reached |= fsm.ReachedOnlyStderr
	}
	if kept.Problem != "" {
		result.Reached |= fsm.ReachedNodeOutput
		addNote(result, "the output is truncated: "+kept.Problem)
	}
}
