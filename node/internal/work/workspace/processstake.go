package workspace

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/sandbox"
)

// This file keeps fsm.WorkspaceState.Processes true to what the end of a sandbox costs its owner.
// Any change puts processes at stake. The node settles that only when it has looked.

// settleTimeout outlasts an election.
const settleTimeout = 5 * time.Second

var recordProcessStake = attempt.DefineMethod("workspace.process_stake", func(ctx context.Context, h *feature.Host, task *attempt.Task, cmd fsm.SetProcessStake) (struct{}, error) {
	cmd.By = attemptOf(task)
	_, err := h.Propose(ctx, task.Owner, fsm.CmdSetProcessStake, cmd)
	if workcopy.IsConflict(err) {
		return struct{}{}, rpc.Errorf(rpc.CodeForbidden, "%s", err)
	}
	return struct{}{}, blobs.AttemptError(err)
})

// holdsWhatNoSaveTakes reports whether a running sandbox has processes other than a start command's,
// or temporary data. It asks the agent of a guest, so then the caller must not hold Service.mu.
func (in *instance) holdsWhatNoSaveTakes(ctx context.Context) bool {
	switch sb := in.sandbox.(type) {
	case *sandbox.Guest:
		return !sb.IsRestartable(ctx)
	case *sandbox.Sandbox:
		return sb.HasProcessesToLose() || in.hasTemporaryFiles(sb)
	}
	return true
}

// mayHoldWhatNoSaveTakes is holdsWhatNoSaveTakes that takes a guest's latest report instead of asking it.
// The caller holds Service.mu.
func (in *instance) mayHoldWhatNoSaveTakes() bool {
	if _, native := in.sandbox.(*sandbox.Sandbox); native {
		return in.used && in.holdsWhatNoSaveTakes(in.ctx)
	}
	return in.reportsProcesses()
}

// claimNoProcesses follows a save. It is for a workspace that cannot be recoverable, as with a start
// command's server: if its node crashes and comes back with the files, nothing is lost.
func (in *instance) claimNoProcesses(ctx context.Context) {
	mu := &in.service.mu
	mu.Lock()
	before, leaving := in.stake, in.life.Leaving()
	mu.Unlock()
	if leaving || before.confirmed || before.settled || before.changing > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	if in.holdsWhatNoSaveTakes(ctx) {
		return
	}
	mu.Lock()
	outdated := in.stake.begun != before.begun || in.life.Leaving()
	if outdated {
		mu.Unlock()
		return
	}
	in.stake.claimed = true
	in.stake.seq++
	claim := fsm.SetProcessStake{Seq: in.stake.seq}
	mu.Unlock()
	_, err := recordProcessStake.Call(ctx, in.Attempt, claim)
	mu.Lock()
	defer mu.Unlock()
	in.stake.settled = err == nil && in.stake.seq == claim.Seq
}

// endIsLoss reports whether a planned ending that has not kept the processes has cost the owner something.
func endIsLoss(spec *fsm.Spec, life lifecycle.Life, was interruption) bool {
	meantToKeep := life.KeepsMemory() && !spec.Docker
	wanted := life.Ending.Cause == lifecycle.Request && !life.Ending.Unwanted && !meantToKeep
	return was.heldMoreThanFiles && !wanted
}

// settleProcesses follows the final save of a sandbox whose processes were not kept. If it fails,
// the state takes them for lost.
func (in *instance) settleProcesses(ctx context.Context, life lifecycle.Life) {
	if life.Ending.Cause == lifecycle.Unplanned || !in.Spec.Durable {
		return
	}
	in.service.mu.Lock()
	in.stake.seq++
	cmd := fsm.SetProcessStake{Seq: in.stake.seq, AtStake: endIsLoss(in.Spec, life, in.interrupted)}
	known := in.stake.confirmed || in.stake.settled
	in.service.mu.Unlock()
	if known && !cmd.AtStake {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if _, err := recordProcessStake.Call(ctx, in.Attempt, cmd); err != nil {
		in.service.host.Log.Warn("could not record whether a stop cost a workspace its processes", "task", in.Key.Task, "error", err)
	}
}
