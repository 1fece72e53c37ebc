package fsm

import (
	"testing"
	"time"
)

func TestLeaseExtension(t *testing.T) {
	const lease = 3 * time.Second
	for name, c := range map[string]struct {
		shape          Shape
		age, tolerance time.Duration
	}{
		"a young task":      {Shape{}, time.Second, lease},
		"a young workspace": {Shape{MinLostAfter: WorkspaceLostAfter}, time.Second, WorkspaceLostAfter},
		"an old workspace":  {Shape{MinLostAfter: WorkspaceLostAfter}, 20 * time.Minute, 2 * time.Minute},
		"an explicit value": {Shape{MinLostAfter: WorkspaceLostAfter, LostAfter: 5 * time.Second}, time.Hour, 5 * time.Second},
	} {
		if got := lease + c.shape.LeaseExtension(lease, 1, 1+int64(c.age)); got != c.tolerance {
			t.Errorf("%s tolerates %v, want %v", name, got, c.tolerance)
		}
	}
}

// guards P3
func TestStoppedWorkspaceKeepsItsExtension(t *testing.T) {
	r := newLatestRig(t, Limits{})
	workspace, task := r.openDev(), r.submit(Shape{CPUMillis: 1})
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{workspace, task}})
	r.ok(CmdStartWorkspace, r.startCommand("user:alice", workspace))
	if !r.s.MayRunAgain(workspace) || r.s.MayRunAgain(task) {
		t.Error("only the workspace can overlap with its cancelled attempt")
	}
	r.ok(CmdDeleteWorkspace, DeleteWorkspace{Namespace: "default", Name: "dev"})
	if r.s.MayRunAgain(workspace) {
		t.Error("a deleted workspace delays the removal of its node")
	}
}

func TestWorkspaceDoesNotWaitTwiceForALostNode(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.node("n2", func(n *Node) { n.FeatureLevel = FeatureLevel })
	id := r.openDev()
	r.ok(CmdExpireAttempts, ExpireAttempts{Node: "n1", Incarnation: 1, Keep: []TaskID{id}})
	r.now += int64(WorkspaceLostAfter)
	r.ok(CmdExpireAttempts, ExpireAttempts{Node: "n1", Incarnation: 1})
	r.assign(id, 2, "n2")
	if got := r.task(id); got.State != Running || got.Node != "n2" {
		t.Errorf("after its tolerance it is %v on %q", got.State, got.Node)
	}
	r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel })
	if at := r.note("n1").LostAt; at != 0 {
		t.Errorf("a node that is back counts as lost since %d", at)
	}
}
