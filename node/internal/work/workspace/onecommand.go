package workspace

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/sandbox"
)

// This file stops a workspace with Spec.OneCommand whenever a stop would lose nothing, so that it does
// not hold its namespace's quota. The command's result goes into the state first.

const (
	// commandLinger spans the requests of one call, such as those that write files and start the command.
	commandLinger = 2 * time.Second
	// commandLookTimeout is for the agent of a sandbox that is paused, and for an outage.
	commandLookTimeout = 10 * time.Second
	// commandFollowTimeout replaces a session with an agent, in case that has broken unnoticed.
	commandFollowTimeout = time.Minute
	// commandRecordGrace is how long the record of a result may hold up the final save.
	commandRecordGrace = 5 * time.Second
)

var recordCommand = attempt.DefineMethod("workspace.command", func(ctx context.Context, h *feature.Host, task *attempt.Task, result fsm.CommandResult) (struct{}, error) {
	cmd := fsm.RecordCommand{By: attemptOf(task), Result: result}
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordCommand, cmd)
	return struct{}{}, blobs.AttemptError(err)
})

var recordCommandStart = attempt.DefineMethod("workspace.command_start", func(ctx context.Context, h *feature.Host, task *attempt.Task, process string) (struct{}, error) {
	_, err := h.Propose(ctx, task.Owner, fsm.CmdStartCommand, fsm.StartCommand{By: attemptOf(task), Process: process})
	return struct{}{}, blobs.AttemptError(err)
})

// commandWatch is what an instance knows of its command.
type commandWatch struct {
	wake chan struct{} // capacity 1

	startedHere    atomic.Bool
	startRecorded  atomic.Bool
	resultRecorded atomic.Bool
}

func (c *commandWatch) pending() bool { return c.startedHere.Load() && !c.resultRecorded.Load() }

// CommandStarted implements sessions.Workspace.
func (in *instance) CommandStarted() {
	in.command.startedHere.Store(in.Spec.OneCommand)
	select {
	case in.command.wake <- struct{}{}:
	default:
	}
}

// shutsDownAsTask reports whether a shutdown leaves the workspace to the worker, which gives its
// command a task's time to finish. A command on gVisor moves instead.
func (in *instance) shutsDownAsTask() bool {
	return in.command.pending() && in.onDisk() && !KeepsMemory(in.Spec)
}

// watchCommand runs until the sandbox has ended, and a result that came just before has been recorded.
func (in *instance) watchCommand() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	context.AfterFunc(in.ctx, func() { time.AfterFunc(commandRecordGrace, cancel) })
	for tick := time.Tick(monitorInterval); in.ctx.Err() == nil; {
		select {
		case <-in.ctx.Done():
			continue
		case <-in.command.wake:
		case <-tick:
		}
		if in.command.pending() || !in.Closing() && !in.Suspended() {
			in.followCommand(ctx)
			in.stopIfDone()
		}
	}
	if in.command.pending() {
		in.followCommand(ctx)
	}
}

// followCommand records the command's start, waits for it, and records its result. If there
// is no command yet, or a step fails, the next call tries again.
func (in *instance) followCommand(ctx context.Context) {
	if in.command.resultRecorded.Load() {
		return
	}
	following, cancel := context.WithTimeout(ctx, commandFollowTimeout)
	defer cancel()
	ended, err := in.service.sessions.AwaitCommand(following, in.Ref(), fsm.MaxCommandOutputBytes, func(process string) error {
		if in.command.startRecorded.Load() {
			return nil
		}
		_, err := recordCommandStart.Call(following, in.Attempt, process)
		in.command.startRecorded.Store(err == nil)
		return err
	})
	if err != nil {
		return
	}
	_, err = recordCommand.Call(ctx, in.Attempt, commandResult(ended))
	in.command.resultRecorded.Store(err == nil)
}

func commandResult(ended sessions.EndedCommand) fsm.CommandResult {
	message := ended.Result.Message[:min(len(ended.Result.Message), fsm.MaxCommandMessageBytes)]
	result := fsm.CommandResult{
		Process: ended.Process, ExitCode: int32(ended.Result.ExitCode), Reason: ended.Result.Reason, Message: strings.ToValidUTF8(message, ""),
		Output: ended.Output, Truncated: ended.Truncated,
	}
	killedByStop := result.Reason == string(sandbox.EndSignal) && sessions.EndedByStop(ended.Result)
	if killedByStop {
		result.Reason = string(sandbox.EndLost)
	}
	return result
}

// stopIfDone stops the workspace if that loses nothing.
func (in *instance) stopIfDone() {
	if in.Closing() || in.Suspended() {
		return
	}
	ctx, cancel := context.WithTimeout(in.ctx, commandLookTimeout)
	defer cancel()
	s, lookedAt := in.service, time.Now()
	processes, err := s.sessions.Processes(ctx, in.Ref())
	unrecorded := func(p client.Process) bool {
		return p.Result == nil || p.Tag != sessions.OneCommandTag || !in.command.resultRecorded.Load()
	}
	if err != nil || slices.ContainsFunc(processes, unrecorded) || in.holdsMoreThanFiles(ctx) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	unused := in.life.Sessions == 0 && lookedAt.Sub(in.leftAt) >= commandLinger
	if unused && !in.life.Leaving() && !in.schedule.Pausing(lookedAt) {
		in.step(lifecycle.End{Cause: lifecycle.Idle, Why: "its command has ended", FilesOnly: true, Grace: in.Spec.KillGrace})
	}
}

// holdsMoreThanFiles reports whether a command has left a daemon, or data in /dev/shm, for later calls.
func (in *instance) holdsMoreThanFiles(ctx context.Context) bool {
	if guest, ok := in.sandbox.(filesOnlyReporter); ok { // only its agent can tell for sure
		return in.Spec.Docker || !guest.HoldsOnlyFiles(ctx)
	}
	in.observe(time.Now())
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	return in.hasProcesses() || in.stake.usesShm
}
