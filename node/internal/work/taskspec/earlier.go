package taskspec

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/display"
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
