package fsm

import (
	"slices"
	"time"
)

// elsewhereWait is how long a task waits for other nodes whose work does not move.
const elsewhereWait = 30 * time.Second

// noteReportedEnd updates the history after a worker's report. A loss counts only here, because
// one that the leader declares says nothing about what the node can run once it is back.
func (m *machine) noteReportedEnd(t *task) {
	switch {
	case t.state != Queued:
	case m.ranAsWorkspace(t):
		m.forgetTried(t) // it may live for months, and belongs where its files are
	case t.result.Reason == EndLost:
		m.noteTried(t)
	}
}

// ranAsWorkspace is false after a failed restore, which gives up the working copy.
func (m *machine) ranAsWorkspace(t *task) bool {
	if t.shape.BurstCPUMillis == 0 {
		return false
	}
	w := m.workspaceOf(t)
	return w.openedBy(t.id, t.attempt) && w.State.Copy.ID != ""
}

// waitingSince is when a ready task began to wait. A try on a node that cannot start it does not end the wait.
func (t *task) waitingSince() int64 {
	if t.postponedForItsNode() {
		return t.dueAt - t.waited
	}
	return t.dueAt
}

// NodesToAvoid returns the nodes on which a ready task or workspace should not start now: those
// that could not run it, and those where its array or owner keeps failing. It returns none unless
// another node is worth waiting for. This is advice to the scheduler, which no command enforces.
func (s *State) NodesToAvoid(id TaskID, now int64) []NodeID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := s.m
	t := m.tasks.get(id)
	if t == nil || !t.ready {
		return nil
	}
	waited := time.Duration(t.waited) + durationBetween(t.dueAt, now)
	if limit := t.queueTimeout(); limit > 0 && waited > limit/2 {
		return nil
	}
	tried := m.triedNodesOf(t)
	if len(tried) == 0 {
		tried = m.triedWithoutHistory(t)
	}
	var failing []NodeID
	if t.shape.BurstCPUMillis == 0 {
		failing = m.failingNodes(t, now)
	} else if len(tried) > 0 && m.workspaceOf(t).placement(true) == placeAtHome {
		return nil // until the leader has saved its changes
	}
	return nodeSearch{m, t, now}.avoid(tried, failing)
}

// triedWithoutHistory is what is known below triedNodesLevel.
func (m *machine) triedWithoutHistory(t *task) []NodeID {
	switch {
	case m.cluster.Level >= triedNodesLevel || t.result == nil:
		return nil
	case t.result.Reason == EndPostponed:
		return []NodeID{t.last}
	case t.shape.BurstCPUMillis != 0:
		return m.workspaceOf(t).State.Memory.FailedNodes()
	case t.failures > 0 && t.result.Reason != EndLost && t.result.Reason != EndShutdown:
		return []NodeID{t.last}
	}
	return nil
}

// nodeSearch weighs the nodes for one ready task at one time.
type nodeSearch struct {
	m   *machine
	t   *task
	now int64
}

// avoid returns the most nodes that the task can afford to avoid.
func (s nodeSearch) avoid(tried, failing []NodeID) []NodeID {
	all := slices.Concat(failing, tried)
	switch {
	case len(all) == 0:
		return nil
	case len(tried) == maxTriedNodes:
		tried = s.m.nodesAfter(tried[len(tried)-1])
	case s.anyBut(all, s.worthAWait):
		return all
	}
	latest := max(0, len(tried)-1)
	for i, id := range tried[:latest] {
		n := s.m.nodes[id]
		if n != nil && s.eligible(n, failing) && s.available(n) {
			return slices.Concat(failing, tried[i+1:])
		}
	}
	// An open-ended wait only keeps it from the latest node. Otherwise, after an outage of all
	// nodes, a whole array would queue for the one that it had not tried.
	worthALongWait := func(n *node) bool { return s.worthAWait(n) || s.mayWait() && n.makesWayFor(s.t, s.now) }
	for _, avoid := range [][]NodeID{slices.Concat(failing, tried[latest:]), slices.Clone(tried[latest:])} {
		if len(avoid) > 0 && s.anyBut(avoid, worthALongWait) {
			return avoid
		}
	}
	return nil
}

// nodesAfter returns all nodes in a cycle that ends with one of them.
func (m *machine) nodesAfter(last NodeID) []NodeID {
	next, found := findNode(m.nodeOrder, last)
	if found {
		next++
	}
	ids := make([]NodeID, len(m.nodeOrder))
	for i := range ids {
		ids[i] = m.nodeOrder[(next+i)%len(ids)].id
	}
	return ids
}

func (s nodeSearch) anyBut(avoid []NodeID, suits func(*node) bool) bool {
	return slices.ContainsFunc(s.m.nodeOrder, func(n *node) bool { return s.eligible(n, avoid) && suits(n) })
}

func (s nodeSearch) eligible(n *node, avoid []NodeID) bool {
	return !slices.Contains(avoid, n.id) && s.m.couldRun(n, &s.t.shape.Shape)
}

// mayWait is false after a first loss, which is usually an outage that has passed.
func (s nodeSearch) mayWait() bool {
	return s.t.lost != 1 || s.t.result == nil || s.t.result.Reason != EndLost
}

func (s nodeSearch) worthAWait(n *node) bool {
	return s.mayWait() && durationBetween(s.t.dueAt, s.now) < elsewhereWait || s.available(n)
}

// available reports whether a node has the capacity now, or the task can reserve it. Only the
// first of a line can, and it expects only attempts to end that are younger than half of its wait.
func (s nodeSearch) available(n *node) bool {
	shape := &s.t.shape.Shape
	if s.m.hasSpace(n, shape) {
		return true
	}
	line := s.t.shape.class.byOwner[s.t.owner]
	if line == nil || line.head != s.t.id || !s.t.postponedForItsNode() {
		return false
	}
	halfway := s.now - (s.now-s.t.waitingSince())/2
	later := *n
	for other := n.running.head; other != nil; other = other.next {
		if other.startedAt >= halfway {
			later.use(other.shape.Reservation(), -1)
		}
	}
	return s.m.hasSpace(&later, shape)
}
