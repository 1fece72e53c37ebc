package workspace

import (
	"context"
	"fmt"

	"holdfast/client"
	"holdfast/consensus"
	"holdfast/fsm"
)

// UnsavedOnNode is UnsavedOn for a state.
func UnsavedOnNode(state *fsm.State, id fsm.NodeID) []client.UnsavedWorkspace {
	node, ok := state.Node(id)
	if !ok || node.Removed {
		return nil
	}
	return UnsavedOn(state.Workspaces(""), node)
}

// GuardRemoval is the leader.Guard for the working copies on any node.
func (s *Service) GuardRemoval(_ context.Context, id string) error {
	if unsaved := UnsavedOnNode(s.host.State, fsm.NodeID(id)); len(unsaved) > 0 {
		s.removalRequests.Add(1)
		return fmt.Errorf("%w: %s", consensus.ErrUnsafe, client.DescribeUnsaved(unsaved))
	}
	return nil
}

// ReportLoss raises an event for each workspace whose unsaved files were given up with a node.
func (s *Service) ReportLoss(node string, lost []client.UnsavedWorkspace) {
	for _, unsaved := range lost {
		if w, ok := s.host.State.Workspace(unsaved.Namespace + "/" + unsaved.Name); ok {
			emit(s.host, "workspace.rolled_back", client.SeverityWarning, w.Workspace, "node "+node+" was removed with files that no save holds")
		}
	}
}
