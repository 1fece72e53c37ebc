package taskspec

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/storage/workcopy"
)

// EarlierAttempts returns nil for a task that has had only one attempt. It needs a view with Past.
func EarlierAttempts(v *fsm.TaskView) *client.EarlierAttempts {
	if v.Attempt <= 1 {
		return nil
	}
	earlier := &client.EarlierAttempts{Resumed: v.Resumes(), UnlistedBefore: int(v.UnrecordedBefore())}
	for _, a := range v.Past {
		if a.Attempt == v.Attempt {
			break
		}
		r := a.Result
		earlier.Attempts = append(earlier.Attempts, client.EarlierAttempt{
			Attempt: int(a.Attempt), Node: string(a.Node), StartedAt: display.Time(a.StartedAt), EndedAt: display.Time(a.EndedAt),
			Reason: display.Name(display.ReasonNames, r.Reason), Unreported: a.Unreported, MemoryPeakBytes: int64(r.MemoryPeakBytes),
			StdoutBytes: r.StdoutBytes, StderrBytes: r.StderrBytes, Truncated: r.Truncated,
		})
	}
	return earlier
}

const memoryKillWarning = "an earlier attempt ran out of memory, and this one may have used its files: check them if the command goes on after a process is killed"

// warnOfEarlierMemoryKill is for a task that resumed and succeeded. The kernel kills single
// processes, so a script may have saved the partial output of one as finished work.
func warnOfEarlierMemoryKill(v *fsm.TaskView, result *client.TaskResult) {
	killed := slices.ContainsFunc(v.Past, func(a fsm.PastAttempt) bool { return a.Result.Reason == fsm.EndOutOfMemory })
	if killed && v.State == fsm.Succeeded && v.Resumes() {
		result.Message = workcopy.JoinNotices(result.Message, memoryKillWarning)
	}
}
