package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/worker/lease"
)

// ErrUnknownNode means that the node to remove was never admitted.
var ErrUnknownNode = errors.New("no such node")

// errBelowFloor postpones a registration. Accepting one there would mean that an earlier release leads: see floor.Confirm.
var errBelowFloor = errors.New("the leader has yet to raise the cluster's feature level")

// healthTimeout is how long a newly elected leader may take to hear from its peers.
const healthTimeout = 3 * time.Second

// Register adds a node to g and then registers it in the state. In the other
// order the scheduler would assign tasks to a node that may never start its
// worker. A node that the state will refuse is not added; for any other,
// accepted is called before Raft first contacts it. Worker-only nodes stay out of g.
func (l *Leader) Register(ctx context.Context, g *consensus.Group, d fsm.Node, accepted func(), finishing ...fsm.AttemptRef) (fsm.Result, error) {
	// After this the state has every earlier admission and removal.
	if err := l.verify(ctx); err != nil {
		return fsm.Result{}, err
	}
	level := l.cfg.State.Level()
	if level < fsm.FloorLevel {
		return fsm.Result{}, errBelowFloor
	}
	worker := l.cfg.State.IsWorker(d.ID)
	if worker {
		d.Labels = withLabel(d.Labels, fsm.LabelWorkerOnly)
	}
	known, ok := l.cfg.State.Node(d.ID)
	if known.Ephemeral {
		d.Labels = withLabel(d.Labels, fsm.LabelEphemeral)
	}
	kind, body := fsm.CmdRegisterNode, any(fsm.RegisterNode{Node: d})
	if len(finishing) > 0 {
		kind, body = fsm.CmdRegisterFinishing, fsm.RegisterFinishing{Node: d, Finishing: finishing}
	}
	cmd, err := fsm.NewCommand(kind, fsm.RequestID{}, "node:"+string(d.ID), body)
	if err != nil {
		return fsm.Result{Code: fsm.CodeInvalid, Detail: err.Error()}, nil
	}
	if ok && !worker && !known.Removed && d.FeatureLevel >= level && fsm.Check(cmd) == nil {
		accepted()
		if err := addMember(ctx, g, string(d.ID), d.Addr); err != nil {
			return fsm.Result{}, err
		}
	}
	results, err := l.Propose(ctx, [][]byte{cmd})
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

// withLabel adds a label by which tasks choose or avoid a kind of worker.
// The leader sets it, so that a worker cannot pass for a server.
func withLabel(labels []fsm.Label, key string) []fsm.Label {
	mark := fsm.Label{Key: key, Value: "true"}
	labels = append(slices.DeleteFunc(labels, func(l fsm.Label) bool { return l.Key == mark.Key }), mark)
	slices.SortFunc(labels, func(a, b fsm.Label) int { return strings.Compare(a.Key, b.Key) })
	return labels
}

// addMember never updates an address: the transport finds nodes by ID, and in raft
// 1.8 an update races with replication (updateLastAppended, startStopReplication).
// Raft refuses duplicate addresses, so a node that takes over the old address of
// another is recorded with its ID instead.
func addMember(ctx context.Context, g *consensus.Group, id, addr string) error {
	for _, m := range g.Members() {
		switch {
		case m.ID == id:
			return nil
		case m.Addr == addr:
			addr = id
		}
	}
	return g.AddNonvoter(ctx, id, addr)
}

// Guard returns nil once the cluster's files no longer depend on a server, and
// otherwise an error that wraps consensus.ErrUnsafe.
type Guard func(ctx context.Context, id string) error

// Unguarded is the Guard that allows every removal.
func Unguarded(context.Context, string) error { return nil }

// Remove ends a node's membership. It first retires the node's lease, which takes
// up to one lease if it runs tasks; until then a failed call can be repeated.
// The node then loses its vote, its place in the state and its place in g, even
// if the caller or this leader goes away (see consensus.Group.Expel).
//
// guard is asked before anything changes, and again once the node has no vote: until
// then a write may count on its copy.
func (l *Leader) Remove(ctx context.Context, g *consensus.Group, id string, guard Guard) error {
	view, ok := l.cfg.State.Node(fsm.NodeID(id))
	if !ok {
		return fmt.Errorf("%w: node %s", ErrUnknownNode, id)
	}
	if id == l.cfg.ID && len(g.Members()) > 1 {
		// Checked here because leadership may have returned since the caller looked.
		// What the next leader would refuse is not worth an election.
		if err := awaitHealthy(ctx, func() error { return consensus.JudgeRemoval(g.Members(), id) }); err != nil {
			return err
		}
		if err := guard(ctx, id); err != nil {
			return err
		}
		err := awaitHealthy(ctx, func() error {
			members := g.Members()
			if next := consensus.Successor(members, id); next != "" && soleVoter(members, id) {
				if err := g.Promote(ctx, next); err != nil {
					return err
				}
			}
			var notLeader *consensus.NotLeaderError
			if err := g.TransferLeadership(ctx); !errors.As(err, &notLeader) {
				return err
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%w: hand over before the leader is removed: %w", consensus.ErrUnsafe, err)
		}
		return &consensus.NotLeaderError{} // the next leader does the rest
	}
	safe := func() error { return g.CheckRemoval(ctx, id) }
	if err := awaitHealthy(ctx, safe); err != nil {
		return err
	}
	if !view.Removed {
		if err := guard(ctx, id); err != nil {
			return err
		}
		if err := l.Leases.Retire(ctx, fsm.NodeID(id)); errors.Is(err, lease.ErrNoOffice) {
			return &consensus.NotLeaderError{}
		} else if errors.Is(err, lease.ErrExtended) {
			return fmt.Errorf("%w: %w", consensus.ErrUnsafe, err)
		} else if err != nil {
			return err
		}
		// Another voter may have failed while the lease ran out.
		if err := awaitHealthy(ctx, safe); err != nil {
			return err
		}
	}
	err := g.Expel(ctx, id, func(ctx context.Context, term uint64) error {
		if !view.Removed {
			if err := guard(ctx, id); err != nil {
				return err
			}
		}
		return l.Commit(withTerm(ctx, term), fsm.CmdRemoveNode, fsm.RemoveNode{Node: fsm.NodeID(id)})
	})
	if err != nil {
		return fmt.Errorf("remove node %s: %w", id, err)
	}
	return nil
}

// awaitHealthy retries an operation that needs healthy voters for healthTimeout.
func awaitHealthy(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	return poll.Pace{Min: 20 * time.Millisecond}.Until(ctx, try)
}

// soleVoter reports whether no server but id has a vote.
func soleVoter(members []consensus.Member, id string) bool {
	return !slices.ContainsFunc(members, func(m consensus.Member) bool { return m.Voter && m.ID != id })
}
