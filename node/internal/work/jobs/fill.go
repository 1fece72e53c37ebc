package jobs

import (
	"context"
	"fmt"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

const (
	// fillsPerNamespace lets a namespace's short lists pass one whose files take long to copy.
	fillsPerNamespace = 4
	// fillRetryTime is how long a step waits for storage or memory that is unavailable, before it fails.
	fillRetryTime = 10 * time.Minute
	// fillPausePerJob spaces out scans so that they take little CPU time, however many jobs are unfinished.
	fillPausePerJob = 50 * time.Microsecond
	fillLeastPause  = 5 * time.Millisecond
)

// ListWasRead is logged between the reading of a step's list and the proposal of its items.
const ListWasRead = "planned a late step"

// PlanFill returns the command that fills a late step, or fails it. After an error it is asked
// again, and the command only identifies the step.
type PlanFill func(ctx context.Context, owner *pipeline.Caller, j *fsm.Job, step int) (fsm.FillStep, error)

// filler fills each job's steps in a goroutine of that job, because a list's files can be large. Nothing
// waits for such a goroutine. It ends with the term, and can commit nothing in a later one.
type filler struct {
	host *feature.Host
	plan PlanFill

	mu   sync.Mutex
	busy map[fsm.JobID]filling
}

type filling struct {
	namespace string
	cancel    context.CancelFunc
}

// FillDuty returns the leader's duty that fills late steps.
func FillDuty(h *feature.Host, plan PlanFill) leader.Duty {
	f := &filler{host: h, plan: plan, busy: map[fsm.JobID]filling{}}
	return leader.Duty{
		Name: "find the items of steps", WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable },
		Step: func(ctx context.Context) (again time.Duration, _ error) {
			due, unfinished := fsm.JobsToFill(h.State.View())
			f.start(ctx, due)
			if unfinished > 0 {
				pause(ctx, fillLeastPause+time.Duration(unfinished)*fillPausePerJob)
			}
			if len(due) > 0 { // a goroutine may end without a change that wakes the duty
				again = rescanPause
			}
			return again, nil
		},
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// start also stops the work for jobs that are no longer due, as after a cancel.
func (f *filler) start(ctx context.Context, due []fsm.Job) {
	isDue := map[fsm.JobID]bool{}
	for _, j := range due {
		isDue[j.ID] = true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	running := map[string]int{}
	for id, work := range f.busy {
		running[work.namespace]++
		if !isDue[id] {
			work.cancel()
		}
	}
	for _, j := range due {
		if _, busy := f.busy[j.ID]; busy || running[j.Plan.Namespace] >= fillsPerNamespace {
			continue
		}
		running[j.Plan.Namespace]++
		ctx, cancel := context.WithCancel(ctx)
		f.busy[j.ID] = filling{j.Plan.Namespace, cancel}
		go func() {
			defer cancel()
			f.run(ctx, j.ID)
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.busy, j.ID)
		}()
	}
}

// run fills a job's steps until none is due.
func (f *filler) run(ctx context.Context, id fsm.JobID) {
	for since := time.Now(); ctx.Err() == nil; {
		view := f.host.State.View()
		j, _ := fsm.Jobs.Get(view, id.Key())
		step := j.NextToFill(view)
		if step < 0 {
			return
		}
		cmd, err := f.plan(ctx, f.ownerOf(&j), &j, step)
		if err != nil && time.Since(since) > fillRetryTime {
			cmd.Failed, cmd.Note, err = true, fmt.Sprintf("%.400s", problem.From(err).Detail), nil
		}
		if err == nil {
			f.host.Log.Debug(ListWasRead, "job", id, "step", step)
			err = f.host.Leader.Commit(ctx, fsm.CmdFillStep, cmd)
		}
		if err == nil {
			since = time.Now()
		} else if ctx.Err() == nil {
			f.host.Log.Warn("a step waits for its items", "job", id, "step", j.Plan.Steps[step].Name, "error", err)
			pause(ctx, lanePause)
		}
	}
}

// ownerOf returns a caller without roles for an owner who has lost access. The job goes on, but reuses no other.
func (f *filler) ownerOf(j *fsm.Job) *pipeline.Caller {
	owner, err := ScheduleOwner(f.host, fsm.Schedule{Owner: j.Owner, Plan: j.Plan, CreatedAt: j.SubmittedAt})
	if err != nil {
		owner = &pipeline.Caller{Principal: j.Owner, Role: fsm.RoleNone}
	}
	owner.Namespace = j.Plan.Namespace
	return owner
}
