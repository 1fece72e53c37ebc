package workspace

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/leader"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/sessions"
)

const (
	tendInterval = time.Second
	// retryInterval is the pause after a workspace could not be stopped or a copy not recovered.
	retryInterval = 10 * time.Second
	sweepInterval = 10 * time.Minute
)

// Stop saves and stops a workspace from any server, and returns once its task has ended.
func (s *Service) Stop(ctx context.Context, w fsm.Workspace, why string) error {
	return s.endAttempt(ctx, w.Task, sessions.OpStop, why)
}

func (s *Service) endAttempt(ctx context.Context, id fsm.TaskID, op sessions.Op, why string) error {
	var told uint32
	var moving fsm.NodeID
	began := time.Now()
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		task, ok := s.host.State.Task(id)
		switch {
		case !ok || task.State.Terminal(), op == sessions.OpRelocate && (task.State == fsm.Queued || moving != "" && moving != task.Node):
			return nil
		case task.State == fsm.Queued:
			_, err := s.host.Propose(ctx, "node:"+s.host.NodeID, fsm.CmdCancel, fsm.Cancel{Tasks: []fsm.TaskID{id}})
			if refused, ok := errors.AsType[*fsm.RefusedError](err); !ok || refused.Code != fsm.CodeConflict { // that means it has ended
				return err
			}
		case task.Attempt != told:
			moving = task.Node
			session, err := s.sessions.Open(ctx, task)
			if err == nil {
				_, err = session.Run(ctx, sessions.Request{Op: op, Path: why}, sessions.Streams{})
				session.Close()
			}
			if err == nil {
				told, pause = task.Attempt, time.Millisecond
			} else if err != sessions.ErrNotReady && err != sessions.ErrLost {
				return err
			} else if time.Since(began) > saveTimeout {
				return pipeline.Errorf(client.CodeConflict, "task %s cannot be stopped: %s", id, err)
			}
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tending is the leader's duty: it enforces deadlines, moves workspaces off drained
// nodes, and recovers or removes the copies that are no longer current.
type tending struct {
	*Service
	term    context.Context
	stepped time.Time
	homes   map[string]fsm.NodeID // of the copies that the last step saw

	mu     sync.Mutex
	next   map[any]time.Time // by task or incarnation: when to act again; zero while acting
	work   sync.WaitGroup
	closed bool
}

// incarnation is one process of a node.
type incarnation struct {
	node   fsm.NodeID
	number uint64
}

func (t *tending) duty() leader.Duty {
	return leader.Duty{
		Name: "tend workspaces", Step: t.step,
		WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable || c.Kind == fsm.ChangeNode },
	}
}

// wait returns when the node shuts down and all work has ended.
func (t *tending) wait(ctx context.Context) {
	<-ctx.Done()
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.work.Wait()
}

// run calls act in the background unless it is running or pausing for this key. A key
// that is urgent waits no longer than retryInterval.
func (t *tending) run(key any, urgent bool, act func(context.Context) (pause time.Duration, err error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next, known := t.next[key]
	if wait := time.Until(next); t.closed || known && (next.IsZero() || wait > 0 && (!urgent || wait <= retryInterval)) {
		return
	}
	ctx, schedule := t.term, t.next
	schedule[key] = time.Time{}
	t.work.Go(func() {
		pause, err := act(ctx)
		if err != nil && ctx.Err() == nil {
			t.host.Log.Warn("could not tend a workspace", "error", err)
			pause = retryInterval
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if schedule[key] = time.Now().Add(pause); pause == 0 {
			delete(schedule, key)
		}
	})
}

func (t *tending) step(ctx context.Context) (time.Duration, error) {
	if t.term != ctx {
		t.mu.Lock()
		t.term, t.next = ctx, map[any]time.Time{}
		t.mu.Unlock()
	}
	if wait := time.Until(t.stepped.Add(tendInterval)); wait > 0 {
		return wait, nil
	}
	t.stepped = time.Now()
	state, now := t.host.State, t.host.Leader.Time().UnixNano()
	view, nodes := state.View(), map[fsm.NodeID]fsm.NodeView{}
	for _, n := range state.Nodes() {
		nodes[n.ID] = n
	}
	homes, stale, again := map[string]fsm.NodeID{}, map[fsm.NodeID]bool{}, sweepInterval
	for w := range fsm.Workspaces.Scan(view, "", "") {
		row, _ := fsm.WorkspaceStates.Get(view, w.Key())
		homes[row.Copy.ID], again = row.Copy.Node, tendInterval
		for _, left := range row.Left {
			homes[left.ID] = left.Node
			stale[left.Node] = stale[left.Node] || !left.Kept
		}
		task, ok := state.Task(w.Task)
		var act func(context.Context) error
		switch expired := row.Deadline != 0 && row.Deadline <= now; {
		case expired && row.DeleteAtDeadline:
			act = func(ctx context.Context) error {
				_, err := t.host.Propose(ctx, "node:"+t.host.NodeID, fsm.CmdUpdateWorkspace, fsm.UpdateWorkspace{Key: w.Key(), CreatedAt: w.CreatedAt, Expire: true})
				return err
			}
		case !ok || task.State.Terminal():
			continue
		case expired:
			act = func(ctx context.Context) error { return t.Stop(ctx, w, "its deadline passed") }
		case task.State == fsm.Running && nodes[task.Node].Draining:
			act = func(ctx context.Context) error {
				return t.endAttempt(ctx, w.Task, sessions.OpRelocate, "its node was drained")
			}
		default:
			continue
		}
		t.run(w.Task, false, func(ctx context.Context) (time.Duration, error) {
			if err := act(ctx); err != nil {
				return 0, fmt.Errorf("workspace %s: %w", w.Key(), err)
			}
			return 0, nil
		})
	}
	for id, node := range t.homes {
		stale[node] = stale[node] || homes[id] == ""
	}
	t.homes = homes
	if state.RequireLevel(fsm.WorkspaceLevel, "").Code != fsm.OK {
		return again, nil
	}
	for _, n := range nodes {
		if key := (incarnation{n.ID, n.Incarnation}); n.Registered && !n.Lost && !n.Removed {
			t.run(key, stale[n.ID], func(ctx context.Context) (time.Duration, error) { return sweepInterval, t.sweep(ctx, n.ID) })
		}
	}
	return again, nil
}
