package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/selfcheck"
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

// cannotIsolate says why this node can run no tasks now, or is nil if it can.
func (n *Node) cannotIsolate() *sandbox.ErrCannotIsolate {
	err := n.checks.Err(selfcheck.Disk)
	if n.leftBehind() {
		err = errDiskStalled
	}
	if err != nil {
		return &sandbox.ErrCannotIsolate{Ability: fsm.AbilityDataDirectory, Reason: err.Error(), Remedy: "check the disk and its mount"}
	}
	failure := n.checks.Err(selfcheck.Sandboxes)
	if failure == nil && n.isolates.Load() {
		return nil
	}
	var cannot *sandbox.ErrCannotIsolate
	if n.sandbox != nil && errors.As(n.sandbox.Check(), &cannot) {
		return cannot
	}
	if failure != nil {
		return &sandbox.ErrCannotIsolate{Ability: "trial", Reason: failure.Error(), Remedy: "the node keeps trying; see its log"}
	}
	return &sandbox.ErrCannotIsolate{Ability: "proof", Reason: "the isolation test did not finish", Remedy: "see the node's log"}
}

// explainWait adds the drained and cordoned nodes on which the task could otherwise run to explainCapacity.
func explainWait(view fsm.PlanView, nodes []fsm.NodeView, shape *fsm.Shape) string {
	var draining, cordoned []string
	for _, v := range nodes {
		switch name := cmp.Or(v.Name, string(v.ID)); {
		case v.Lost || v.Removed || !shape.Fits(v.Labels, v.Abilities):
		case v.Draining:
			draining = append(draining, name)
		case v.Cordoned:
			cordoned = append(cordoned, name)
		}
	}
	return explainCapacity(view, nodes, shape) + nodesThatAre("draining", draining) + nodesThatAre("cordoned", cordoned)
}

// nodesThatAre returns a clause such as "; node a is draining", or "" without names.
func nodesThatAre(state string, names []string) string {
	const mostNamed = 5
	switch more := len(names) - mostNamed; {
	case len(names) == 0:
		return ""
	case len(names) == 1:
		return fmt.Sprintf("; node %s is %s", names[0], state)
	case more > 0:
		return fmt.Sprintf("; nodes %s and %d more are %s", strings.Join(names[:mostNamed], ", "), more, state)
	}
	return fmt.Sprintf("; nodes %s are %s", strings.Join(names, ", "), state)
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
