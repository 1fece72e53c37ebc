package control

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/workspace/pressure"
	"holdfast/node/scheduler"
)

// This file tells the scheduler what workspaces really use, and moves those that it sheds.

// Use is what a node says of one of its workspaces.
type Use struct {
	CPUMillis   int64         `cbor:"1,keyasint,omitempty"`
	MemoryBytes int64         `cbor:"2,keyasint,omitempty"`
	IdleFor     time.Duration `cbor:"3,keyasint,omitempty"` // see pressure.Workspace.IdleFor
}

// ResidentsOf joins the records with what their nodes have said. A node is not believed beyond
// twice a workspace's limits, which leaves space for gVisor.
func ResidentsOf(records []fsm.WorkspaceRecord, uses map[fsm.TaskID]Use) (residents []scheduler.Resident) {
	for _, w := range records {
		if !w.Durable || !w.Assigned() {
			continue
		}
		u := uses[w.Task]
		cpu, memory := w.Run.Shape.Charged()
		measured := scheduler.Use{CPUMillis: min(max(u.CPUMillis, 0), 2*cpu), MemoryBytes: min(max(u.MemoryBytes, 0), 2*(memory+pressure.GuestBytes))}
		residents = append(residents, scheduler.Resident{Task: w.Run, Measured: measured, IdleFor: u.IdleFor})
	}
	return residents
}

// balanceKey names the controller's measurement of the nodes.
type balanceKey struct{}

func (c *Controller) startBalance(records []fsm.WorkspaceRecord) {
	nodes := map[fsm.NodeID]bool{}
	for _, w := range records {
		if w.Durable && w.Assigned() {
			nodes[w.Run.Node] = true
		}
	}
	shedder := c.shedder
	c.run(balanceKey{}, false, func(ctx context.Context) (time.Duration, error) {
		c.balance(ctx, shedder, nodes)
		return 0, nil
	})
}

func (c *Controller) balance(ctx context.Context, shedder *scheduler.Shedder, nodes map[fsm.NodeID]bool) {
	uses := c.actions.Measure(ctx, nodes)
	state := c.host.State
	residents := ResidentsOf(state.Workspaces(""), uses)
	view := state.PlanView(0, 0)
	view.Now = c.host.Leader.Time().UnixNano()
	c.host.Leader.Loop.Usage.Observe(residents, view.Now)
	if state.RequireLevel(fsm.SleepLevel, "").Code != fsm.OK {
		return // a workspace would return to its working copy
	}
	for _, r := range shedder.Shed(view, residents) {
		c.actions.Shed(ctx, r.Task)
	}
}
