package slurmjob

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/rpc"
	"holdfast/node/worker"
	"holdfast/sandbox/supervisor"
)

const (
	// stepPause separates an attempt's writes to the log, however many steps it starts.
	stepPause = time.Second
	// lastStepsTimeout is how long a job's result waits for its last steps to be stored.
	lastStepsTimeout = 2 * time.Second
	// lateStepsTimeout is how long the node goes on trying after that.
	lateStepsTimeout = 24 * time.Hour

	killedExit = 9 // SIGKILL
)

var storeSteps = attempt.DefineMethod("slurm.steps", func(ctx context.Context, h *feature.Host, task *attempt.Task, c fsm.RecordSrunSteps) (struct{}, error) {
	if !task.Spec.StrictSlurm {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "task %s is not of a strict partition", task.ID)
	}
	c.Task, c.Summary.Attempt = task.ID, task.Attempt
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordSrunSteps, c)
	if refusal, ok := errors.AsType[*fsm.RefusedError](err); ok && refusal.Code != fsm.CodeUnavailable {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "%s", refusal.Detail)
	}
	return struct{}{}, err
}).AfterEnd()

// stepRecorder collects a supervisor's notes on its steps, and stores them in batches.
// The job can write any notes, so each list holds at most fsm.MaxSrunSteps.
type stepRecorder struct {
	store   func(context.Context, fsm.RecordSrunSteps) error
	changed chan struct{} // has room for one
	ended   chan struct{} // closed with the sandbox

	mu      sync.Mutex
	summary fsm.SrunSummary
	running []fsm.SrunStep
	unsaved []fsm.SrunStep
}

func newStepRecorder(store func(context.Context, fsm.RecordSrunSteps) error) *stepRecorder {
	return &stepRecorder{store: store, changed: make(chan struct{}, 1), ended: make(chan struct{})}
}

// recordSteps returns the function that takes an attempt's notes on steps.
func recordSteps(a *attempt.Attempt) func(note []byte) {
	caller := &attempt.Attempt{Host: a.Host} // it may outlive a, and must not keep its payload
	caller.Key = a.Key
	r := newStepRecorder(func(ctx context.Context, c fsm.RecordSrunSteps) error {
		_, err := storeSteps.Try(ctx, caller, 0, c)
		return err
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		if err := r.run(ctx); err != nil {
			caller.Host.Log.Warn("could not record the steps of a Slurm job", "task", caller.Key.Task, "error", err)
		}
	}()
	end := sync.OnceFunc(func() {
		r.end()
		giveUp := time.AfterFunc(lateStepsTimeout, cancel)
		context.AfterFunc(ctx, func() { giveUp.Stop() })
	})
	a.OnFinish(func(ctx context.Context, _ *worker.Exit) {
		end()
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(lastStepsTimeout): // a result that waited for a leader could be lost with the lease
		}
	})
	a.Defer(end)
	return r.take
}

// take ignores a note that the supervisor would not have written.
func (r *stepRecorder) take(text []byte) {
	var note supervisor.StepNote
	if json.Unmarshal(text, &note) != nil || len(note.Name) > fsm.MaxSrunNameBytes || note.Number == math.MaxUint32 {
		return
	}
	now := time.Now().UnixNano()
	step := fsm.SrunStep{Number: note.Number, Name: note.Name, Tasks: note.Tasks, CPUs: note.CPUs, MemoryMiB: note.MemoryMiB, GPUs: note.GPUs, StartedAt: now}
	r.mu.Lock()
	defer r.mu.Unlock()
	if at := slices.IndexFunc(r.running, func(s fsm.SrunStep) bool { return s.Number == step.Number }); at >= 0 {
		step.StartedAt = r.running[at].StartedAt
		r.running = slices.Delete(r.running, at, at+1)
	}
	if note.Ended {
		step.EndedAt, step.Exit, step.OutOfMemory = now, fsm.SrunExit(note.Status), note.OutOfMemory
	} else {
		r.running = fsm.MergeSrunStep(r.running, step)
	}
	if !note.WithJob {
		r.summary.Derived = max(r.summary.Derived, step.Exit)
	}
	r.summary.Count = max(r.summary.Count, step.Number+1)
	r.unsaved = fsm.MergeSrunStep(r.unsaved, step)
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// end follows that of the sandbox, which has killed the steps that still ran.
func (r *stepRecorder) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, step := range r.running {
		step.EndedAt, step.Exit = time.Now().UnixNano(), killedExit
		r.unsaved = fsm.MergeSrunStep(r.unsaved, step)
	}
	r.running = nil
	close(r.ended)
}

// run returns once the attempt has ended and all is stored, or another attempt has replaced it.
func (r *stepRecorder) run(ctx context.Context) error {
	for last := false; ; {
		select {
		case <-r.changed:
		case <-r.ended:
			last = true
		}
		err := r.flush(ctx)
		if refusal, ok := errors.AsType[*rpc.Error](err); ok && refusal.Code == rpc.CodeForbidden {
			return nil
		}
		if last && (err == nil || ctx.Err() != nil) {
			return err
		}
		hurry := r.ended
		if last {
			hurry = nil
		}
		select {
		case <-time.After(stepPause):
		case <-hurry:
		}
	}
}

// flush keeps what it could not store for the next try.
func (r *stepRecorder) flush(ctx context.Context) error {
	r.mu.Lock()
	c := fsm.RecordSrunSteps{Summary: r.summary, Steps: r.unsaved}
	r.unsaved = nil
	r.mu.Unlock()
	if len(c.Steps) == 0 {
		return nil
	}
	err := r.store(ctx, c)
	if err == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	steps := slices.Clone(c.Steps)
	for _, newer := range r.unsaved {
		steps = fsm.MergeSrunStep(steps, newer)
	}
	r.unsaved = steps
	select {
	case r.changed <- struct{}{}:
	default:
	}
	return err
}
