package node

import (
	"context"
	"errors"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/floor"
	"holdfast/node/internal/lib/rpc"
)

// This file connects package floor, which says what a node does below the previous release's feature level.

// ErrCannotUpgrade ends a node until the operator has done what the error says.
var ErrCannotUpgrade = floor.ErrCannotUpgrade

func (n *Node) serveFloor(methods *rpc.Server) {
	methods.Handle(floor.Method, func(context.Context, string, []byte) (any, error) { return n.holdsLevel(), nil })
}

func (n *Node) holdsLevel() bool { return n.announcedLevel() < n.featureLevel() }

// raiseToFloor is a leader's only duty below the floor.
func (n *Node) raiseToFloor(ctx context.Context, _ uint64) {
	if n.floor.Reached() {
		return
	}
	n.log.Info("the cluster is from an earlier release: checking that no older node runs", "level", n.state.Level())
	_ = poll.Pace{Min: time.Second}.Until(ctx, func() error { // otherwise the next leader goes on
		err := n.floor.Raise(ctx, floor.Leader{
			ID: n.id, Voters: n.voterIDs(), Holds: n.holdsLevel(), Commit: n.leader.Commit,
			Call: func(ctx context.Context, id string) (holds bool, err error) {
				err = n.peers.RPC.Call(ctx, id, floor.Method, nil, &holds)
				return holds, err
			},
		})
		switch {
		case err == nil:
			n.log.Info("raised the feature level: nodes of older releases can no longer join", "level", fsm.FloorLevel)
		case errors.Is(err, floor.ErrCannotUpgrade):
			n.fail(err)
			return nil
		case ctx.Err() == nil:
			n.log.Warn("could not raise the feature level, retrying", "error", err)
		}
		return err
	})
}

// confirmFloor returns nil if this node may offer its capacity.
func (n *Node) confirmFloor(ctx context.Context) error {
	return n.floor.Confirm(func(level uint32) error {
		d := n.bareDescription()
		d.FeatureLevel = level
		return n.askToRegister(ctx, d)
	})
}

// fromFloor runs loops in the background once the node serves.
func (n *Node) fromFloor(loops ...func()) {
	for _, loop := range loops {
		n.work.Go(func() {
			if n.floor.Wait(n.ctx) {
				loop()
			}
		})
	}
}
