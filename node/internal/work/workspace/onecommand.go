package workspace

import (
	"context"
	"slices"
	"strings"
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
)

var recordCommand = attempt.DefineMethod("workspace.command", func(ctx context.Context, h *feature.Host, task *attempt.Task, result fsm.CommandResult) (struct{}, error) {
	_, err := h.Propose(ctx, task.Owner, fsm.CmdRecordCommand, fsm.RecordCommand{By: attemptOf(task), Result: result})
	return struct{}{}, blobs.AttemptError(err)
})

// stopWhenDone runs until the sandbox ends.
func (in *instance) stopWhenDone() {
	recorded := false
	for tick := time.Tick(monitorInterval); ; {
		select {
		case <-in.ctx.Done():
			return
		case <-tick:
		}
		ctx, cancel := context.WithTimeout(in.ctx, commandLookTimeout)
		recorded = in.lookAtCommand(ctx, recorded)
		cancel()
	}
}

// lookAtCommand reports whether the result has been recorded. After an error the next look tries again.
func (in *instance) lookAtCommand(ctx context.Context, recorded bool) bool {
	if in.Closing() || in.Suspended() {
		return recorded
	}
	s, lookedAt := in.service, time.Now()
	processes, err := s.sessions.Processes(ctx, in.Ref())
	if err != nil {
		return recorded
	}
	i := slices.IndexFunc(processes, func(p client.Process) bool { return p.Tag == sessions.OneCommandTag })
	if i >= 0 && processes[i].Result != nil && !recorded {
		if err := in.recordResult(ctx, processes[i]); err != nil {
			return false
		}
		recorded = true
	}
	// A stop would forget the result of any other process.
	if slices.ContainsFunc(processes, func(p client.Process) bool { return p.Result == nil || p.Tag != sessions.OneCommandTag }) {
		return recorded
	}
	if in.holdsMoreThanFiles(ctx) {
		return recorded
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	unused := in.life.Sessions == 0 && lookedAt.Sub(in.leftAt) >= commandLinger
	if unused && !in.life.Leaving() && !in.schedule.Pausing(lookedAt) {
		in.step(lifecycle.End{Cause: lifecycle.Idle, Why: "its command has ended", FilesOnly: true, Grace: in.Spec.KillGrace})
	}
	return recorded
}

// holdsMoreThanFiles reports whether a command has left a daemon, or data in /dev/shm, for later calls.
func (in *instance) holdsMoreThanFiles(ctx context.Context) bool {
	if guest, ok := in.sandbox.(*sandbox.Guest); ok { // only its agent can tell for sure
		return in.Spec.Docker || !guest.HoldsOnlyFiles(ctx)
	}
	in.observe(time.Now())
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	return in.hasProcesses() || in.stake.usesShm
}

func (in *instance) recordResult(ctx context.Context, p client.Process) error {
	output, err := in.service.sessions.LastOutput(ctx, in.Ref(), p, fsm.MaxCommandOutputBytes)
	if err != nil {
		return err
	}
	message := p.Result.Message[:min(len(p.Result.Message), fsm.MaxCommandMessageBytes)]
	_, err = recordCommand.Call(ctx, in.Attempt, fsm.CommandResult{
		Process: p.ID, ExitCode: int32(p.Result.ExitCode), Reason: p.Result.Reason, Message: strings.ToValidUTF8(message, ""),
		Output: output, Truncated: p.OutputBytes > int64(len(output)),
	})
	return err
}
