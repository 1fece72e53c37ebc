package logs

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"holdfast/fsm"
	"holdfast/node/internal/api"
)

// archivedOutput is Open for a task that has left the state.
func (l *Reader) archivedOutput(ctx context.Context, q api.OutputRequest) (io.ReadCloser, api.OutputInfo, error) {
	segment, _ := fsm.FindArchived(l.State, q.Task)
	task, err := l.Archive.Find(ctx, segment.Namespace, q.Task)
	switch {
	case err != nil:
		return nil, api.OutputInfo{}, err
	case task == nil:
		return nil, api.OutputInfo{}, fmt.Errorf("%w: no task %s", api.ErrNotFound, q.Task)
	case q.Files:
		return nil, api.OutputInfo{}, fmt.Errorf("%w: task %s is archived with only its logs and outputs", api.ErrNotFound, q.Task)
	}
	q.Attempt = cmp.Or(q.Attempt, task.Attempt)
	info := api.OutputInfo{Attempt: task.Attempt, Ended: true}
	if r := task.Result; r != nil && r.Reason == task.EndReason {
		if info.Truncated, info.Total = r.Truncated, r.StdoutBytes; q.Stderr {
			info.Total = r.StderrBytes
		}
	}
	if err := chargeReader(ctx, q, task.Attempt, info.Total); err != nil {
		return nil, api.OutputInfo{}, err
	}
	if q.Attempt != task.Attempt {
		r, err := l.Archive.OpenEarlierLog(ctx, task, q.Attempt, q.Stderr, q.Offset)
		return io.NopCloser(r), api.OutputInfo{Attempt: q.Attempt}, err
	}
	r, err := l.Archive.OpenLog(ctx, task, q.Stderr, q.Offset)
	return io.NopCloser(r), info, err
}
