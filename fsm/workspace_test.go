package fsm

import "testing"

func TestUpgradeFreesTheCPUOfARunningWorkspace(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("n1", func(n *Node) { n.FeatureLevel, n.CPUMillis = FeatureLevel, 4000 })
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{PackingLevel - 1})
	start := r.startCommand("user:alice", 0)
	start.Create.Task.Shape = r.s.WorkspaceShape(Shape{CPUMillis: 500, MemoryBytes: 64 << 20})
	workspace, whole := r.ok(CmdStartWorkspace, start).First, r.submit(Shape{CPUMillis: 4000})
	if !r.assign(workspace, 1, "n1") || r.assign(whole, 1, "n1") {
		t.Fatal("the workspace must reserve what an older worker expects")
	}
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{PackingLevel})
	if !r.assign(whole, 1, "n1") || r.task(workspace).State != Running {
		t.Error("the workspace and the task do not run together")
	}
	if got := r.s.NamespaceUsage(DefaultNamespace).CPUMillis; got != 4500 {
		t.Errorf("the quota counts %d CPU millis, want both limits", got)
	}
	r.report(whole, 1, "n1", AttemptResult{Reason: EndExit})
	r.report(workspace, 1, "n1", AttemptResult{Reason: EndExit})
	if m, n := r.s.m, r.s.m.nodes["n1"]; n.used != (Resources{}) || n.cpuLimit != 0 || len(m.shares)+len(m.unshared) > 0 {
		t.Errorf("still counted: %+v, a limit of %d, %v and %v", n.used, n.cpuLimit, m.shares, m.unshared)
	}
	replay(t, r, 3)
}

func TestOnlyTheCurrentAttemptSavesAWorkspaceThatIsNotDurable(t *testing.T) {
	r := newRigAt(t, FeatureLevel)
	id := r.ok(CmdCreateWorkspace, CreateWorkspace{Name: "dev", Owner: "alice", Task: Submission{Spec: spec(t, "dev")}}).First
	r.assign(id, 1, "w")
	current, stale := r.putChunk(DefaultNamespace, "a", 1), r.putChunk(DefaultNamespace, "b", 1)
	r.ok(CmdSaveWorkspace, SaveWorkspace{DefaultNamespace, "dev", id, 1, current})
	refusal := r.do(CmdSaveWorkspace, SaveWorkspace{DefaultNamespace, "dev", id, 2, stale})
	if w, _ := Workspaces.Get(r.s, devKey); w.Blob != current || refusal.Code != CodeConflict {
		t.Errorf("%+v after %+v", w, refusal)
	}
}
