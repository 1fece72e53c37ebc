package orchestration

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/client"
	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/audit"
	"holdfast/node/internal/parts/enrol"
)

// predecessorTimeout outlasts the longest lease, which a removal may wait for.
const predecessorTimeout = 30 * time.Second

// predecessors returns the other servers with a server's name and address. Neither is enough
// alone: containers share a default name, and addresses are reused.
func predecessors(servers []fsm.NodeView, self fsm.Node) []fsm.NodeView {
	return slices.DeleteFunc(servers, func(v fsm.NodeView) bool {
		return v.Removed || v.ID == self.ID || v.Name != self.Name || v.Addr != self.Addr
	})
}

// Successor is a server that has a join secret, and may have taken another's place.
type Successor struct {
	Self  fsm.Node // its ID, name and address
	State *fsm.State
	// Current returns nil once this server is registered, and State is up to date.
	Current        func(context.Context) error
	LeadersMembers func(context.Context) []consensus.Member
	Remove         func(context.Context, fsm.NodeID) error
	Audit          *audit.Log
	Emit           func(client.Event)
	Log            hclog.Logger
}

// Run removes the servers whose place this one has taken. It runs at every
// start, because the first may have been cut short.
func (s *Successor) Run(ctx context.Context) {
	pace := poll.Pace{Min: 100 * time.Millisecond}
	if err := pace.Until(ctx, func() error { return s.Current(ctx) }); err != nil {
		return // the node is stopping
	}
	_ = enrol.RetryAndLog(ctx, s.Log, "waiting to remove this server's predecessor", func() (failure error) {
		for _, old := range predecessors(s.State.Servers(), s.Self) {
			if err := s.removePredecessor(ctx, old.ID); err != nil {
				failure = err
			}
		}
		return failure
	})
}

// removePredecessor has the guards of any removal, so it gives up no file and no unsaved workspace.
func (s *Successor) removePredecessor(ctx context.Context, id fsm.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, predecessorTimeout)
	defer cancel()
	members := s.LeadersMembers(ctx)
	if memberByID(members, string(id)).Healthy || !memberByID(members, string(s.Self.ID)).Healthy {
		return fmt.Errorf("the leader has yet to find node %s down and this server healthy", id)
	}
	if err := s.Remove(ctx, id); err != nil {
		return fmt.Errorf("node %s: %w", id, err)
	}
	s.Log.Info("removed this server's predecessor", "node", id)
	s.Audit.Note("node:"+string(s.Self.ID), "", "remove-node", string(id), "ok")
	s.Emit(client.Event{
		Type: "node.changed", Severity: client.SeverityInfo, Principal: "node:" + string(s.Self.ID), Target: string(id),
		Detail: fmt.Sprintf("the server %s was removed, because a new one has its name and address", s.Self.Name),
	})
	return nil
}

// memberByID returns the zero Member for a server that is none.
func memberByID(members []consensus.Member, id string) consensus.Member {
	for _, m := range members {
		if m.ID == id {
			return m
		}
	}
	return consensus.Member{}
}
