package fsm

import (
	"testing"
	"time"
)

func newThreeNodeRig(t tester) *rig {
	r := newJobRig(t, Limits{})
	r.node("x", func(n *Node) { n.FeatureLevel = FeatureLevel })
	return r
}

// postponeOn has nodes postpone a task one after another, and leaves it ready.
func (r *rig) postponeOn(id TaskID, code string, nodes ...NodeID) {
	r.t.Helper()
	for _, node := range nodes {
		attempt := r.task(id).Attempt + 1
		if !r.assign(id, attempt, node) {
			r.t.Fatalf("task %s cannot start on %s", id, node)
		}
		r.ok(CmdPostponeAttempt, PostponeAttempt{Task: id, Attempt: attempt, Message: "no " + code, Code: code})
		r.report(id, attempt, node, AttemptResult{Reason: EndCancelled})
		r.now = r.task(id).RetryAt
		r.ok(CmdTick, nil)
	}
}

func TestTaskTriesEveryNodeAndThenTheOldestAgain(t *testing.T) {
	r := newThreeNodeRig(t)
	id := r.submit(Shape{CPUMillis: 1000, RetryLimit: 1})
	r.postponeOn(id, "disk", "x")
	r.runOn(id, "n1", 1)
	r.wantAvoided(id, time.Hour, "x", "n1")
	r.assign(id, 3, "w")
	r.report(id, 3, "w", AttemptResult{Reason: EndLost})
	r.wantAvoided(id, 0, "n1", "w")
	restart := len(r.log)
	r.ok(CmdRemoveNode, RemoveNode{Node: "x"})
	r.wantAvoided(id, 0, "w")
	r.runOn(id, "n1", 0)
	if triedNodes.Len(r.s) > 0 {
		t.Error("a finished task has a history")
	}
	replay(t, r, restart)
}

func TestArrayDoesNotQueueForTheOneNodeThatMissedAnOutage(t *testing.T) {
	r := newThreeNodeRig(t)
	step := r.step("a", 2)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 4000}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.postponeOn(2, "registry", "n1", "w")
	r.assign(1, 1, "x")
	r.wantAvoided(2, 0, "n1", "w")
	r.wantAvoided(2, elsewhereWait, "w")
}

func TestPostponedTaskWaitsForYoungAttemptsButNotForAService(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.submit(Shape{CPUMillis: 4000})
	r.now += int64(time.Hour)
	r.postponeOn(id, "disk", "w")
	r.assign(r.submit(Shape{CPUMillis: 1000}), 1, "n1")
	r.wantAvoided(id, 50*time.Minute, "w")
	r.wantAvoided(id, 70*time.Minute)
}

func TestFirstLossDelaysNoTask(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.assign(r.submit(Shape{CPUMillis: 4000}), 1, "n1")
	id := r.submit(Shape{CPUMillis: 1000})
	for i, want := range [][]NodeID{nil, {"w"}} {
		r.assign(id, uint32(i+1), "w")
		r.report(id, uint32(i+1), "w", AttemptResult{Reason: EndLost})
		r.wantAvoided(id, 0, want...)
	}
}

func TestWorkspaceAvoidsNodesUntilItHasRun(t *testing.T) {
	r := newThreeNodeRig(t)
	shape := Shape{CPUMillis: 1000, MemoryBytes: 1 << 30}
	encoded, _ := Marshal(Spec{Workspace: "dev", Durable: true, Shape: shape})
	id := r.ok(CmdStartWorkspace, StartWorkspace{Create: CreateWorkspace{Name: "dev", Task: Submission{shape.Bursting(), encoded}}}).First
	r.postponeOn(id, "mount", "x")
	r.assign(id, 2, "n1")
	r.report(id, 2, "n1", AttemptResult{Reason: EndLost})
	r.wantAvoided(id, 0, "x", "n1")

	r.assign(id, 3, "w")
	r.ok(CmdOpenWorkspace, OpenWorkspace{By: WorkspaceAttempt{Key: "default/dev", Task: id, Attempt: 3}, Copy: "c"})
	r.report(id, 3, "w", AttemptResult{Reason: EndLost})
	if triedNodes.Len(r.s) > 0 {
		t.Error("a workspace that has run has a history")
	}
	r.postponeOn(id, "mount", "w")
	r.wantAvoided(id, 0) // w has its unsaved changes
}
