package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/selfcheck"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/workdir"
	"holdfast/node/internal/work/batch"
	"holdfast/node/internal/work/reuse"
	"holdfast/sandbox"
)

// executor runs attempts in this host's sandboxes.
type executor struct {
	runtime *sandbox.Runtime
	gvisor  *sandbox.GVisor
	offer   func() *Offer
	checks  *selfcheck.Checker
	offered func() fsm.Node
	node    string // for HOLDFAST_NODE
	// late is how much longer than the worker's own deadline the sandboxes that cannot
	// be suspended hold: the worker, if it can, ends them in good order first.
	late time.Duration
	// features are built after the executor, which the node's worker needs first.
	features func() *feature.Host
	hooks    []attempt.Hook
	parked   *reuse.Store
}

// Executor returns what starts attempts here. hooks prepare each in their order, and are given the
// features. The attempt may have a parked sandbox by then. offered returns the node's current description.
func (s *Sandboxes) Executor(hooks []attempt.Hook, features func() *feature.Host, offered func() fsm.Node) worker.Executor {
	// The worker stops a sixth of a lease early; half of that is left.
	return executor{
		runtime: s.Runtime, gvisor: s.GVisor, offer: s.cfg.Offer, checks: s.Checks, offered: offered,
		node: s.cfg.Node, features: features, hooks: append([]attempt.Hook{s.parked.Hook}, hooks...), parked: &s.parked,
		late: time.Duration(s.config().Lease) / 12,
	}
}

// Start starts an attempt's command.
func (e executor) Start(ctx context.Context, run worker.Run, stdout, stderr io.Writer) (worker.Sandbox, error) {
	growStack(0)
	s, offer := run.Spec, e.offer()
	maxCPUMillis := min(int64(s.MaxCPUMillis), offer.Capacity.CPUMillis) // no sandbox gets more, even of idle CPUs
	spec := sandbox.Spec{
		Owner:   run.Owner,
		ID:      fmt.Sprintf("%s-%d", run.Key.Task, run.Key.Attempt),
		Command: s.Command, Env: taskEnv(run, e.node, maxCPUMillis), WorkDir: s.WorkDir, Stdin: s.Stdin,
		// The run timeout is the worker's: it knows the grace.
		Limits: sandbox.Limits{
			MemoryBytes: int64(s.Shape.MemoryBytes), CPUMillis: int64(s.Shape.CPUMillis), PIDs: int64(s.PIDs), CPUTime: s.CPUTimeLimit,
			OpenFiles: int64(s.OpenFiles), Watches: int64(s.FileWatches), MaxCPUMillis: maxCPUMillis,
		},
	}
	if d, ok := run.Deadline.(sandboxDeadline); ok {
		spec.Deadline = d.Deadline
	}
	spec.Build = s.ForBuild()
	spec.Docker = s.Docker
	spec.Ending = endingOf(run)
	spec.TolerateLimits = s.TolerateLimits
	if s.IO != nil {
		spec.Limits.IOWeight, spec.Limits.IOReadBPS, spec.Limits.IOWriteBPS = int64(s.IO.Weight), s.IO.ReadBPS, s.IO.WriteBPS
	}
	if s.Network == fsm.NetworkNone {
		spec.Network = sandbox.NetworkNone
	}
	for _, x := range s.Secrets {
		spec.Secrets = append(spec.Secrets, sandbox.Secret{Name: x.Name, Value: x.Value})
	}
	if s.Scratch != nil {
		spec.Scratch = &sandbox.Scratch{Target: s.Scratch.Target, Bytes: s.Scratch.Bytes, Inodes: int64(s.Scratch.Inodes)}
	}
	var err error
	if spec.Mounts, err = offer.Host.Mounts(s); err != nil {
		if now := (fsm.WorkerView{Abilities: e.offered().Abilities}); now.MissingAbility(&s.Shape) != "" {
			return nil, &worker.WithdrawnError{Err: err}
		}
		return nil, &worker.SpecError{Err: err}
	}
	spec.Containers = s.Containers // Mounts has checked that this host offers them
	a := &attempt.Attempt{Run: run, Sandbox: spec, Streams: sandbox.Streams{Stdout: stdout, Stderr: stderr, Files: run.Files}}
	a.Host = e.features()
	sb, err := e.launch(ctx, a)
	if err != nil {
		a.Close()
	}
	if errors.Is(err, batch.ErrPrepareAgain) || errors.Is(err, errPrepareAgain) {
		return e.Start(ctx, run, stdout, stderr)
	}
	return sb, err
}

// growStack gives a new goroutine the stack that an attempt needs. Otherwise that is doubled
// several times, each time with more frames to copy.
//
//go:noinline
func growStack(i int) byte {
	var frame [16 << 10]byte
	return frame[i]
}

// endingOf says what follows the exit of a task's command. A workspace has none.
func endingOf(run worker.Run) sandbox.Ending {
	if run.Spec.Workspace != "" {
		return sandbox.Ending{}
	}
	ending := sandbox.Ending{OnlyFilters: !run.Spec.AwaitBackground, Exited: run.CommandExited}
	for _, output := range run.Spec.Outputs {
		ending.Outputs = append(ending.Outputs, path.Join(workdir.Path, output))
	}
	if run.Spec.Slurm != nil { // Slurm kills what a job has left, and keeps the script's exit code
		ending.BestEffort = true
		return ending
	}
	for _, mount := range run.Spec.Mounts {
		if mount.Writable {
			ending.Outputs = append(ending.Outputs, path.Clean(mount.Target))
		}
	}
	for _, volume := range run.Spec.Shape.Volumes {
		if volume.Mode == fsm.VolumeReadWrite {
			ending.Outputs = append(ending.Outputs, path.Clean(volume.Target))
		}
	}
	ending.FailIfBusy = len(ending.Outputs) > 0 && !run.Spec.KillBackground
	return ending
}

var errPrepareAgain = errors.New("what kept the attempt from being prepared may have passed")

// prepareAttempt runs the hooks, and returns once the worker has a lease.
func prepareAttempt(ctx context.Context, a *attempt.Attempt, hooks []attempt.Hook) error {
	err := a.Prepare(ctx, hooks)
	lostServers := a.AwaitLease(ctx)
	if err == nil || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	repeatable := !a.Spec.Durable && len(a.Spec.Shape.Volumes) == 0 // those files are opened once for each attempt
	if lostServers && repeatable {
		return errPrepareAgain
	}
	outage, blocked := errors.AsType[*attempt.Outage](err)
	if !blocked {
		return err
	}
	a.Postpone(ctx, outage.WaitReason)
	if notPostponed := ctx.Err() == nil; notPostponed && repeatable {
		return errPrepareAgain
	}
	return outage // without its wrappers, which might fail the task
}

// launch runs the attempt's hooks and starts its sandbox.
func (e executor) launch(ctx context.Context, a *attempt.Attempt) (worker.Sandbox, error) {
	if err := withoutInheritors(func() error { return prepareAttempt(ctx, a, e.hooks) }); err != nil {
		return nil, err
	}
	if a.FailsAtLimits() {
		boundByMemory(&a.Sandbox)
	}
	if d := a.Sandbox.Deadline; d != nil {
		if err := d.Confirm(); err != nil {
			return nil, fmt.Errorf("set the sandbox's deadline: %w", err)
		}
	}
	// The context ends the start alone, not the sandbox: the worker owns its
	// life from then on.
	live, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	sb, err := batch.Start(live, a, e.startSandbox)
	if err != nil {
		stop()
		cancel()
		return nil, blame(err)
	}
	if !stop() { // ctx ended while it started
		<-sb.Done()
		if native, ok := sb.(*sandbox.Sandbox); ok {
			native.Discard()
		}
		return nil, fmt.Errorf("%w; %w", ctx.Err(), worker.ErrMayHaveRun)
	}
	e.checks.Shown(sandboxProbes(a.Spec)...)
	a.Started(sb)
	finishing, abort := context.WithCancel(ctx)
	return running{sb, cancel, e.parked, a, finishing, abort}, nil
}

// blame tells a spec that no sandbox here would run from a host that fails.
func blame(err error) error {
	var invalid *sandbox.ErrInvalidSpec
	if errors.As(err, &invalid) {
		return &worker.SpecError{Err: err}
	}
	if errors.Is(err, sandbox.ErrUnconfirmed) {
		return fmt.Errorf("%w; %w", err, worker.ErrMayHaveRun)
	}
	return err
}

type running struct {
	sandbox.Instance
	cancel context.CancelFunc
	parked *reuse.Store

	attempt   *attempt.Attempt
	finishing context.Context // for the OnFinish callbacks
	abort     context.CancelFunc
}

func (r running) Kill() {
	r.Instance.Kill(sandbox.EndCancelled)
	r.abort()
}

func (r running) Stop(grace time.Duration) { r.Instance.Stop(sandbox.EndCancelled, grace) }

var endReasons = map[sandbox.EndReason]fsm.EndReason{
	sandbox.EndExit: fsm.EndExit, sandbox.EndSignal: fsm.EndSignal, sandbox.EndTimeout: fsm.EndTimeout,
	sandbox.EndOutOfMemory: fsm.EndOutOfMemory, sandbox.EndCancelled: fsm.EndCancelled, sandbox.EndLost: fsm.EndLost,
	sandbox.EndShutdown: fsm.EndShutdown, sandbox.EndStartFailed: fsm.EndStartFailed,
	sandbox.EndCPUTime: fsm.EndCPUTime, sandbox.EndDiskLimit: fsm.EndDiskLimit, sandbox.EndMisled: fsm.EndRequeued,
}

func (r running) Wait() worker.Exit {
	defer r.cancel()
	defer r.abort()
	defer r.parked.Finish(r.attempt, r.Instance)
	if r.attempt.FailsAtLimits() && r.attempt.Spec.Shape.RetryMemoryBytes > 0 {
		killOnMemoryKill(r.Instance)
	}
	res := r.Instance.Wait()
	r.attempt.StopTimeout()
	res.TmpFull = res.TmpFull && r.attempt.Spec.DiskBytes == 0 // otherwise the hook that made the disk explains it
	res, dismissed := judgeDismissal(res, r.attempt)
	exit := exitOf(judgeLimits(res, r.attempt))
	exit.Dismissed = dismissed
	r.attempt.Finish(r.finishing, &exit)
	// A failure has more pressing causes, unless the worker has stopped the command, as at its timeout.
	speedMatters := exit.Reason == fsm.EndExit && exit.Code == 0 || exit.Reason == fsm.EndCancelled && !res.MemoryReached
	if speedMatters && r.attempt.Spec.Workspace == "" {
		exit.Message = attempt.NoteThrottling(exit.Message, res.Usage, r.attempt.Sandbox.Limits)
	}
	return exit
}

func exitOf(res sandbox.Result) worker.Exit {
	reason, ok := endReasons[res.Reason]
	if !ok {
		reason = fsm.EndLost
	}
	exit := worker.Exit{
		Reason: reason, Signal: res.Signal, Message: res.Message,
		CPUTime: res.Usage.CPU, MemoryPeakBytes: uint64(max(0, res.Usage.MemoryPeakBytes)), Weaker: res.Weaker, NotEnforced: res.NotEnforced,
	}
	exit.MemoryCacheBytes = uint64(max(0, res.Usage.MemoryCacheBytes))
	exit.Reached = reachedOf(res)
	if reason == fsm.EndExit {
		exit.Code = int32(res.ExitCode)
	}
	return exit
}
