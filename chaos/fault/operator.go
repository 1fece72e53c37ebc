package fault

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"holdfast/chaos/fault/wire"
)

// This file has what a drill does to nodes. It runs after the faults, so no strike owns them.

// PowerDown stops nodes together with SIGTERM, and waits for their processes to end.
func (l *Lab) PowerDown(ctx context.Context, nodes ...*Node) error {
	for _, n := range nodes {
		if err := n.Signal(syscall.SIGTERM); err != nil {
			return fmt.Errorf("stop %s: %w", n.Name, err)
		}
	}
	for _, n := range nodes {
		select {
		case <-n.Ended():
		case <-ctx.Done():
			return fmt.Errorf("wait for %s to stop: %w", n.Name, ctx.Err())
		}
	}
	return nil
}

// PowerUp starts nodes in the given order, and waits until the servers among them serve.
func (l *Lab) PowerUp(ctx context.Context, nodes ...*Node) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, l.Restart(n))
	}
	for _, n := range nodes {
		if err == nil && !n.worker {
			err = l.serves(ctx, n)
		}
	}
	return err
}

// CutOff drops all packets between a node and the others until heal is called. The lab must have a switch.
func (l *Lab) CutOff(n *Node) (heal func()) {
	rule := l.net.Set(wire.Rule{Drop: true, Match: func(from, to string) bool { return from == n.Place() || to == n.Place() }})
	return rule.Remove
}
