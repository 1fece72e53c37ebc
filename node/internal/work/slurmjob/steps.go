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
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/lib/rpc"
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
	if task.Spec.Slurm == nil {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "task %s is not part of a Slurm job", task.ID)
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
	sending []fsm.SrunStep // older than those
	stopped bool           // nothing is sent any more
}

func newStepRecorder(store func(context.Context, fsm.RecordSrunSteps) error) *stepRecorder {
	return &stepRecorder{store: store, changed: make(chan struct{}, 1), ended: make(chan struct{})}
}

// SendSteps tries once to record steps of an attempt that ran on this node.
func SendSteps(ctx context.Context, h *feature.Host, key protocol.Key, steps fsm.RecordSrunSteps) error {
	caller := &attempt.Attempt{Host: h}
	caller.Key = key
	_, err := storeSteps.Try(ctx, caller, 0, steps)
	return err
}

// recordSteps returns the function that takes an attempt's notes on steps.
func recordSteps(a *attempt.Attempt) func(note []byte) {
	host, key := a.Host, a.Key // the recorder may outlive a, and must not keep its payload
	r := newStepRecorder(func(ctx context.Context, c fsm.RecordSrunSteps) error { return SendSteps(ctx, host, key, c) })
	a.KeepSteps(r.unsent)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		if err := r.run(ctx); err != nil {
			host.Log.Warn("could not record the steps of a Slurm job", "task", key.Task, "error", err)
		}
	}()
	end := sync.OnceFunc(func() {
		r.end()
		giveUp := time.AfterFunc(lateStepsTimeout, cancel)
		context.AfterFunc(ctx, func() { giveUp.Stop() })
	})
	a.OnFinish(func(ctx context.Context, _ *worker.Exit) {
		end()
		if !a.Leased() {
			return // the worker stores them with the result
		}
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
	var note stepd.StepNote
	if json.Unmarshal(text, &note) != nil || len(note.Name) > fsm.MaxSrunNameBytes || note.Number == math.MaxUint32 {
		return
	}
	now := time.Now().UnixNano()
	step := fsm.SrunStep{Number: note.Number, Name: note.Name, Tasks: note.Tasks, CPUs: note.CPUs, MemoryMiB: note.MemoryMiB, GPUs: note.GPUs, StartedAt: now}
	step.LimitMinutes, step.TimedOut, step.Nodes = note.LimitMinutes, note.TimedOut, note.Nodes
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
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.stopped = true
	}()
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
	r.sending, r.unsaved = r.unsaved, nil
	r.mu.Unlock()
	if len(c.Steps) == 0 {
		return nil
	}
	err := r.store(ctx, c)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.sending = nil
		return nil
	}
	r.sending, r.unsaved = nil, r.unconfirmed()
	select {
	case r.changed <- struct{}{}:
	default:
	}
	return err
}

// unconfirmed returns the steps that no leader is known to have. The caller holds mu.
func (r *stepRecorder) unconfirmed() []fsm.SrunStep {
	steps := slices.Clone(r.sending)
	for _, newer := range r.unsaved {
		steps = fsm.MergeSrunStep(steps, newer)
	}
	return steps
}

// unsent returns what the recorder has yet to store, or nil.
func (r *stepRecorder) unsent() *fsm.RecordSrunSteps {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped || len(r.sending)+len(r.unsaved) == 0 {
		return nil
	}
	return &fsm.RecordSrunSteps{Summary: r.summary, Steps: r.unconfirmed()}
}
