package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"holdfast/fsm"
	"holdfast/node/scheduler"
	"holdfast/sandbox"
)

// CheckHost starts a few sandboxes to find out whether a node with this configuration
// could run tasks here. If not, the error is a *sandbox.ErrCannotIsolate.
func CheckHost(ctx context.Context, cfg SandboxConfig) error {
	e, err := sandbox.Examine(ctx, cfg.withUIDs(sandbox.Config{
		CgroupParent: fmt.Sprintf("check-%d", os.Getpid()), Root: cfg.Root, AllowMissing: cfg.AllowMissing,
	}))
	if e.Cannot != nil {
		return e.Cannot
	}
	return err
}

// cannotIsolate says why this node failed its sandbox check, or is nil if it passed.
func (n *Node) cannotIsolate() *sandbox.ErrCannotIsolate {
	if n.isolates.Load() {
		return nil
	}
	var cannot *sandbox.ErrCannotIsolate
	if n.sandbox != nil && errors.As(n.sandbox.Check(), &cannot) {
		return cannot
	}
	return &sandbox.ErrCannotIsolate{Ability: "proof", Reason: "the isolation test did not finish", Remedy: "see the node's log"}
}

// explainWait adds the draining nodes on which the task could otherwise run to explainCapacity.
func explainWait(view fsm.PlanView, nodes []fsm.NodeView, shape *fsm.Shape) string {
	const mostNamed = 5
	var draining []string
	for _, v := range nodes {
		if v.Draining && !v.Lost && !v.Removed && shape.Fits(v.Labels, v.Abilities) {
			draining = append(draining, cmp.Or(v.Name, string(v.ID)))
		}
	}
	why := explainCapacity(view, nodes, shape)
	switch more := len(draining) - mostNamed; {
	case len(draining) == 0:
		return why
	case len(draining) == 1:
		return fmt.Sprintf("%s; node %s is draining", why, draining[0])
	case more > 0:
		return fmt.Sprintf("%s; nodes %s and %d more are draining", why, strings.Join(draining[:mostNamed], ", "), more)
	}
	return fmt.Sprintf("%s; nodes %s are draining", why, strings.Join(draining, ", "))
}

// explainCapacity adds the nodes that offer no capacity to the scheduler's explanation.
func explainCapacity(view fsm.PlanView, nodes []fsm.NodeView, shape *fsm.Shape) string {
	var first string
	count := 0
	for _, v := range nodes {
		if why := v.NoTasks(); why != "" {
			first = cmp.Or(first, fmt.Sprintf("node %s runs no tasks: %s", cmp.Or(v.Name, string(v.ID)), why))
			count++
		}
	}
	if count == 0 {
		return scheduler.Explain(view, shape)
	}
	if count > 1 {
		first += fmt.Sprintf(" ('holdfast nodes' lists %d more)", count-1)
	}
	if len(view.Workers) == 0 {
		return "no node takes tasks; " + first
	}
	return scheduler.Explain(view, shape) + "; " + first
}
