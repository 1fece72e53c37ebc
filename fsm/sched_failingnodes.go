package fsm

import (
	"slices"
	"time"
)

const (
	// failingStreak is how many attempts of an array must fail in a row on a node before
	// the array avoids it.
	failingStreak = 3
	// The first pause is short, because a few bad items can meet on a good node. Each
	// further failure doubles it.
	firstNodePause = time.Second
	lastNodePause  = 10 * time.Minute
	// maxFailingNodes bounds a step's list. If it is full, the command is to blame.
	maxFailingNodes = 16
)

func (f FailingNode) pausedUntil() int64 {
	return f.LastAt + int64(min(backoff(firstNodePause, uint32(f.Failures-failingStreak+1)), lastNodePause))
}

// arrayOf returns the progress of the array that a task belongs to, if it does.
func (m *machine) arrayOf(t *task) (step StepProgress, ok bool) {
	ref := t.shape.Step
	if ref.Job == 0 {
		return step, false
	}
	j, _ := Jobs.Get(m, ref.Job.Key())
	if ref.Step < 0 || ref.Step >= len(j.Steps) || len(j.Plan.Steps[ref.Step].Array) == 0 {
		return step, false
	}
	return j.Steps[ref.Step], true
}

// noteNodeFailure counts a task's failed attempt against its node.
func (m *machine) noteNodeFailure(t *task) {
	if m.cluster.Level < RerunLevel {
		return
	}
	if spared := m.noteUnitFailure(t); spared {
		return
	}
	if t.failures > 1 && m.cluster.Level >= firstFailuresLevel {
		return // a task that fails again is probably at fault itself
	}
	step, inArray := m.arrayOf(t)
	if !inArray {
		m.noteOwnerFailure(t)
		return
	}
	j, _ := m.editJob(t.shape.Step.Job)
	j.Steps[t.shape.Step.Step].Failing = afterFailure(step.Failing, t.last, m.now)
	Jobs.Put(m, j)
}

// afterFailure returns a list of failing nodes once another task has failed on a node.
func afterFailure(nodes []FailingNode, on NodeID, now int64) []FailingNode {
	nodes = slices.Clone(nodes)
	at := slices.IndexFunc(nodes, func(f FailingNode) bool { return f.Node == on })
	if at < 0 {
		if len(nodes) == maxFailingNodes {
			return nodes
		}
		at = len(nodes)
		nodes = append(nodes, FailingNode{Node: on})
	}
	nodes[at].Failures++
	nodes[at].LastAt = now
	return nodes
}

// failingNodes returns the nodes that a task avoids because of other tasks. After its
// pause a node gets another chance, but not with a task that has failed before, unless
// the other nodes cannot start that.
func (m *machine) failingNodes(t *task, now int64) (nodes []NodeID) {
	step, inArray := m.arrayOf(t)
	failing := step.Failing
	if !inArray {
		failing = m.failingOwnerOf(t).recent(now)
	}
	if len(failing) == maxFailingNodes {
		return nil
	}
	wary := t.failures > 0 && !t.postponedForItsNode()
	for _, f := range failing {
		if f.Failures >= failingStreak && (wary || now < f.pausedUntil()) {
			nodes = append(nodes, f.Node)
		}
	}
	return nodes
}

// makesWayFor reports whether a busy node runs a task of the same step, or has just
// started one from the same line. Either will leave space of the right size.
func (n *node) makesWayFor(t *task, now int64) bool {
	for other := n.running.tail; other != nil; other = other.prev {
		sameStep := t.shape.Step.Job != 0 && other.shape.Step == t.shape.Step
		if sameStep || other.shape.class == t.shape.class && durationBetween(other.startedAt, now) < elsewhereWait {
			return true
		}
	}
	return false
}
