package workspace

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/rpc"
	"holdfast/node/scheduler"
)

// This file tells the scheduler what workspaces really use, and moves those that it sheds.

const (
	methodUse  = "workspace.use"  // none -> map[fsm.TaskID]use
	methodShed = "workspace.shed" // fsm.TaskID -> none

	shedReason = "moved to a node with more free memory"
)

// use is what a node says of one of its workspaces.
type use struct {
	CPUMillis   int64         `cbor:"1,keyasint,omitempty"`
	MemoryBytes int64         `cbor:"2,keyasint,omitempty"`
	IdleFor     time.Duration `cbor:"3,keyasint,omitempty"` // see sleepableFor
}

func (s *Service) serveBalance() {
	s.host.RPC.Handle(methodUse, func(context.Context, string, []byte) (any, error) { return s.localUse(), nil })
	s.host.RPC.Handle(methodShed, func(_ context.Context, _ string, body []byte) (any, error) {
		var task fsm.TaskID
		if err := rpc.Decode(body, &task); err != nil {
			return nil, err
		}
		s.shedLocal(task)
		return nil, nil
	})
}

func (s *Service) localUse() map[fsm.TaskID]use {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	uses := map[fsm.TaskID]use{}
	for in := range s.starting {
		uses[in.Key.Task] = use{MemoryBytes: in.expectedBytes}
	}
	for _, in := range s.instances {
		uses[in.Key.Task] = use{CPUMillis: int64(in.cpuMillis), MemoryBytes: in.load.MemoryBytes(), IdleFor: in.sleepableFor(now)}
	}
	return uses
}

// shedLocal begins to move a workspace away, unless it has been used since the leader asked.
func (s *Service) shedLocal(task fsm.TaskID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range s.instances {
		if in.Key.Task == task && in.sleepableFor(time.Now()) >= idleBeforeSleep {
			in.sleep(sleepEnding(shedReason, true))
		}
	}
}

// residentsOf joins the records with what their nodes have said. A node is not believed beyond
// twice a workspace's limits, which leaves space for gVisor.
func residentsOf(records []fsm.WorkspaceRecord, uses map[fsm.TaskID]use) (residents []scheduler.Resident) {
	for _, w := range records {
		if !w.Durable || !w.Assigned() {
			continue
		}
		u := uses[w.Task]
		cpu, memory := w.Run.Shape.Charged()
		measured := scheduler.Use{CPUMillis: min(max(u.CPUMillis, 0), 2*cpu), MemoryBytes: min(max(u.MemoryBytes, 0), 2*(memory+guestBytes))}
		residents = append(residents, scheduler.Resident{Task: w.Run, Measured: measured, IdleFor: u.IdleFor})
	}
	return residents
}

// balanceKey names the controller's measurement of the nodes.
type balanceKey struct{}

func (c *controller) startBalance(records []fsm.WorkspaceRecord) {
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

func (c *controller) balance(ctx context.Context, shedder *scheduler.Shedder, nodes map[fsm.NodeID]bool) {
	uses := askNodes(ctx, c.Service, nodes, methodUse, c.localUse())
	state := c.host.State
	residents := residentsOf(state.Workspaces(""), uses)
	view := state.PlanView(0, 0)
	view.Now = c.host.Leader.Time().UnixNano()
	c.host.Leader.Loop.Usage.Observe(residents, view.Now)
	if state.RequireLevel(fsm.SleepLevel, "").Code != fsm.OK {
		return // a workspace would return to its working copy
	}
	for _, r := range shedder.Shed(view, residents) {
		c.shed(ctx, r.Task)
	}
}

func (c *controller) shed(ctx context.Context, task *fsm.TaskView) {
	c.host.Log.Info("moving an idle workspace from a full node", "task", task.ID, "node", task.Node)
	if string(task.Node) == c.host.NodeID {
		c.shedLocal(task.ID)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_ = c.host.Peers.Call(ctx, string(task.Node), methodShed, task.ID, nil) // it is chosen again if the pressure lasts
}
