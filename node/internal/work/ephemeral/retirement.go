package ephemeral

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/work/workspace"
)

// This file removes a worker that has a successor, once nothing would be lost with it.

// MethodRetire goes from a server to a retiring worker: Retirement -> Leftovers.
const MethodRetire = "ephemeral.retire"

// Retirement asks a worker what it still has.
type Retirement struct {
	// Leave says that it is about to be removed, unless it has leftovers. It records that this is a normal end.
	Leave bool `cbor:"1,keyasint,omitempty"`
}

// Leftovers is what only a worker has, and the state does not know of.
type Leftovers struct {
	KeptDirectories int `cbor:"1,keyasint,omitempty"`
}

// mayLeave reports whether a retiring worker has no attempts, and a successor that works in its place.
func mayLeave(state *fsm.State, worker fsm.NodeView) bool {
	successor, _ := state.Node(worker.Successor)
	return state.IsWorker(worker.ID) && alive(worker) && worker.Running+worker.Superseded == 0 && successor.Up()
}

// retiringNodes returns them by ID.
func retiringNodes(state *fsm.State) (nodes []fsm.NodeView) {
	for s := range fsm.Successions.Scan(state.View(), "", "") {
		if node, known := state.Node(s.Node); known && node.Retiring {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (s *Service) releaseRetired(ctx context.Context) (again time.Duration, _ error) {
	for _, worker := range retiringNodes(s.host.State) {
		if s.host.State.IsWorker(worker.ID) {
			again = checkEvery
		}
		if !mayLeave(s.host.State, worker) {
			continue
		}
		err := s.releaseIfEmpty(ctx, worker)
		s.leaveFailures.Delete(worker.ID)
		if err != nil {
			s.leaveFailures.Store(worker.ID, err)
		}
	}
	return again, nil
}

var errKeptDirectories = errors.New("it has kept directories")

func (s *Service) releaseIfEmpty(ctx context.Context, worker fsm.NodeView) error {
	left, err := s.askLeftovers(ctx, worker.ID, Retirement{Leave: true})
	if err != nil {
		return err
	}
	if left.KeptDirectories > 0 {
		return errKeptDirectories
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	return s.release(ctx, worker, "node:"+s.host.NodeID)
}

func (s *Service) askLeftovers(ctx context.Context, id fsm.NodeID, req Retirement) (left Leftovers, _ error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	err := s.host.Peers.Call(ctx, string(id), MethodRetire, req, &left)
	return left, err
}

// retirementWaitsFor returns what keeps a retiring node in the cluster, or nil for an idle server, which stays.
func (s *Service) retirementWaitsFor(ctx context.Context, node fsm.NodeView, withCause bool) *client.WaitReason {
	reason := func(code, format string, args ...any) *client.WaitReason {
		return attempt.WaitReason(code, "", fmt.Sprintf(format, args...))
	}
	state := s.host.State
	successor, _ := state.Node(node.Successor)
	switch unsaved := workspace.UnsavedOnNode(state, node.ID); {
	case node.Running+node.Superseded > 0:
		return reason(client.WaitNeeds, "it runs %d task(s) or workspace(s)", node.Running+node.Superseded)
	case !state.IsWorker(node.ID):
		return nil
	case !alive(node):
		return reason(client.WaitOther, "it is lost: start it, or remove it")
	case !successor.Up():
		return reason(client.WaitOther, "its successor takes no tasks: start that, or remove it")
	case len(unsaved) > 0:
		return reason(client.WaitUnsaved, "%s", client.DescribeUnsaved(unsaved))
	}
	if left, _ := s.askLeftovers(ctx, node.ID, Retirement{}); left.KeptDirectories > 0 { // a silent worker soon counts as lost
		return reason(client.WaitOther, "only it has the --keep directories of %d task(s): download them with 'holdfast files', and then remove it", left.KeptDirectories)
	}
	if failure, failed := s.leaveFailures.Load(node.ID); failed && withCause {
		return reason(client.WaitRetry, "it could not leave: %v", failure)
	}
	return reason(client.WaitOther, "its logs are being stored")
}

// Retirements describes the replacements that are not finished. Errors are left out unless withCause is set.
func (s *Service) Retirements(ctx context.Context, withCause bool) (list []client.Retirement) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout) // for all of them
	defer cancel()
	for _, node := range retiringNodes(s.host.State) {
		if why := s.retirementWaitsFor(ctx, node, withCause); why != nil {
			list = append(list, client.Retirement{Node: string(node.ID), Name: node.Name, Successor: string(node.Successor), WaitsFor: *why})
		}
	}
	return list
}
