package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/workspace/control"
	"holdfast/node/internal/workspace/copystore"
)

// This file has the leader's work on copies that no sandbox uses.

const (
	// maxSweepRounds, a second apart, bound the wait for copies that are still in use.
	maxSweepRounds = 30
	// rescueInterval is the pause after a stopped workspace could not be saved, unless
	// a drain or a start waits for it. Each try reads its files again.
	rescueInterval = time.Minute
)

// rescue saves a workspace's current copy. It returns how long to pause before trying again.
func (s *Service) rescue(ctx context.Context, w fsm.WorkspaceRecord) (pause time.Duration, err error) {
	began := time.Now()
	var cmd fsm.RescueWorkspace
	err = s.collect(ctx, w, w.State.Copy, func(c collected) (saved bool, err error) {
		cmd = rescueCommand(w, c)
		if cmd.Blob == "" && cmd.Error != "" && cmd.Error == w.State.SaveError {
			return false, nil // the state knows
		}
		if err := s.propose(ctx, fsm.CmdRescueWorkspace, cmd); err != nil {
			return false, err
		}
		return cmd.Error == "", nil
	})
	switch {
	case errors.Is(err, copystore.ErrBusy) || isConflict(err): // its sandbox is ending, or it is starting again
		return 0, nil
	case err != nil:
		return 0, err
	case cmd.Missing:
		emit(s.host, "workspace.rolled_back", client.SeverityWarning, w.Workspace, "its working copy is missing from node "+nodeName(w.Home))
	case cmd.Error != "" && w.State.SaveError == "":
		emit(s.host, "workspace.save_failed", client.SeverityWarning, w.Workspace, cmd.Error)
	}
	if cmd.Error == "" {
		return 0, nil
	}
	pause = rescueInterval
	if w.Home.Draining || !w.Ended() {
		pause = control.RetryInterval
	}
	return max(pause, 10*time.Since(began)), nil
}

// sweep recovers the abandoned copies on a node, and removes those that no workspace
// needs. It looks again while one of them is still in use.
func (s *Service) sweep(ctx context.Context, node fsm.NodeID) error {
	for range maxSweepRounds {
		done, err := s.sweepOnce(ctx, node)
		if done || err != nil {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (s *Service) sweepOnce(ctx context.Context, node fsm.NodeID) (done bool, err error) {
	copies, err := s.copiesOn(ctx, node, nil)
	if err == nil && len(copies) > 0 { // the state must know of every copy that is listed
		err = s.host.Barrier(ctx)
	}
	if err != nil {
		return false, fmt.Errorf("list the workspaces on node %s: %w", node, err)
	}
	var ids []string
	for _, c := range copies {
		ids = append(ids, c.ID)
	}
	failed := s.recoverVolumes(ctx, node)
	plan := planSweep(s.host.State.Workspaces(""), node, withoutVolumeCopies(s.host.State.Volumes(""), ids))
	for _, abandoned := range plan.recover {
		if err := s.recoverCopy(ctx, abandoned); err != nil && !errors.Is(err, copystore.ErrBusy) {
			failed = fmt.Errorf("recover the files of workspace %s from node %s: %w", abandoned.workspace.Key(), node, err)
		}
	}
	if len(plan.remove) > 0 {
		unneeded := slices.DeleteFunc(copies, func(c copystore.Info) bool { return c.Busy || !slices.Contains(plan.remove, c.ID) })
		_, err = s.copiesOn(ctx, node, unneeded)
	}
	return len(plan.recover)+len(plan.remove) == 0, cmp.Or(err, s.sweepLayers(ctx, node), failed)
}

// recoverCopy makes a named save of a copy that a workspace has left behind.
func (s *Service) recoverCopy(ctx context.Context, abandoned abandonedCopy) error {
	w := abandoned.workspace
	return s.collect(ctx, w, abandoned.WorkspaceCopy, func(c collected) (saved bool, err error) {
		cmd := recoverCommand(abandoned, c)
		if cmd.Error == "" {
			err = s.propose(ctx, fsm.CmdRecoverWorkspace, cmd)
		} else {
			err = errors.New(cmd.Error)
		}
		if err != nil {
			s.recordFailedRecovery(ctx, abandoned, err)
			return false, err
		}
		if cmd.Blob != "" && !cmd.Same {
			emit(s.host, "workspace.recovered", client.SeverityInfo, w.Workspace, "the files from its old node are in the named save "+cmd.Name)
		}
		if cmd.Keep {
			emit(s.host, "workspace.recovered", client.SeverityWarning, w.Workspace, "files that no save can hold are "+keptAt(abandoned.WorkspaceCopy))
		}
		return false, nil // the sweep removes it
	})
}

// recordFailedRecovery lets the workspace's notice, a drain and a removal say why they wait.
func (s *Service) recordFailedRecovery(ctx context.Context, abandoned abandonedCopy, failure error) {
	cmd := recoverCommand(abandoned, collected{failure: failure.Error()})
	if abandoned.workspace.Level >= fsm.WorkspaceRescueLevel && cmd.Error != abandoned.Error {
		_ = s.propose(ctx, fsm.CmdRecoverWorkspace, cmd) // the next failure tries again
	}
}
