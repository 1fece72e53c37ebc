package leader

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/fsm"
)

const (
	// jobsPerEntry bounds the tasks that one log entry creates.
	jobsPerEntry = 8
	// pausePerJob spaces out scans so that they take a few percent of a CPU,
	// however many jobs are unfinished.
	pausePerJob = 50 * time.Microsecond
)

// jobDuty starts and ends the steps of jobs. The state machine makes the
// decisions, so a repeated or stale proposal is harmless.
func (l *Leader) jobDuty() Duty {
	var watchTasks atomic.Bool
	return Duty{
		Name:   "advance jobs",
		WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable || watchTasks.Load() },
		Step: func(ctx context.Context) (time.Duration, error) {
			watchTasks.Store(true) // before the scan, so that no change is missed
			ids, unfinished, again := l.cfg.State.JobsDue(l.Time().UnixNano())
			if unfinished == 0 {
				watchTasks.Store(false)
				return 0, nil
			}
			for batch := range slices.Chunk(ids, jobsPerEntry) {
				if err := l.advanceJobs(ctx, batch); err != nil {
					return 0, err
				}
			}
			select {
			case <-time.After(time.Duration(unfinished) * pausePerJob):
			case <-ctx.Done():
			}
			return min(again, time.Minute), nil // the clock may be set meanwhile
		},
	}
}

func (l *Leader) advanceJobs(ctx context.Context, ids []fsm.JobID) (err error) {
	cmds := make([][]byte, len(ids))
	for i, id := range ids {
		if cmds[i], err = fsm.NewCommand(fsm.CmdAdvanceJob, fsm.RequestID{}, "", fsm.JobRef{ID: id}); err != nil {
			return err
		}
	}
	_, err = l.Propose(ctx, cmds)
	return err
}
