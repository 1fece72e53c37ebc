package fsm

import (
	"strings"
	"testing"
)

func (r *rig) note(id NodeID) NodeNote {
	note, _ := NodeNotes.Get(r.s, string(id))
	return note
}

func TestCordonKeepsNewWorkOffANode(t *testing.T) {
	r := newLatestRig(t, Limits{})
	running, queued := r.submit(Shape{CPUMillis: 1}), r.submit(Shape{CPUMillis: 1})
	r.assign(running, 1, "n1")
	r.ok(CmdCloseNode, CloseNode{Node: "n1", Closed: true, Reason: "new disk"})
	r.ok(CmdCloseNode, CloseNode{Node: "n1", Closed: true})
	if got := *r.note("n1").Cordon; got.By != "alice" || got.Reason != "new disk" || got.At == 0 {
		t.Errorf("the cordon after a repetition: %+v", got)
	}
	if r.assign(queued, 1, "n1") || len(r.s.PlanView(1, 1).Workers) > 0 || r.task(running).State != Running {
		t.Fatal("a cordoned node took a task, or lost one")
	}

	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	if r.note("n1").Drain.By != "alice" {
		t.Error("a drain without a reason is not recorded")
	}
	r.ok(CmdDrainNode, DrainNode{Node: "n1"})
	r.node("n1", func(n *Node) { n.FeatureLevel = FeatureLevel })
	if n, _ := r.s.Node("n1"); !n.Cordoned || r.note("n1").Drain != nil {
		t.Errorf("after an undrain and a registration: %+v, %+v", n, r.note("n1"))
	}

	r.ok(CmdCloseNode, CloseNode{Node: "n1"})
	if !r.assign(queued, 1, "n1") || NodeNotes.Len(r.s) != 0 {
		t.Error("the cordon was not lifted")
	}
	r.ok(CmdCloseNode, CloseNode{Node: "n1", Drain: true, Closed: true, Reason: "retired"})
	r.ok(CmdRemoveNode, RemoveNode{Node: "n1"})
	if NodeNotes.Len(r.s) != 0 {
		t.Error("a removed node keeps its note")
	}
}

func TestReasonsAreOneShortLine(t *testing.T) {
	for _, reason := range []string{"a\nb", "\x1b[2J", "\u009b2J", "\xff", strings.Repeat("x", MaxReasonBytes+1)} {
		if ValidateReason(reason) == nil {
			t.Errorf("%q is accepted", reason)
		}
	}
}

func TestNodesHaveNoNotesBelowTheLevel(t *testing.T) {
	r := newRig(t, Limits{})
	r.node("n1", func(n *Node) { n.Abilities = []string{RuntimeGVisor} })
	r.node("n1", nil)
	r.ok(CmdDrainNode, DrainNode{Node: "n1", Drain: true})
	if NodeNotes.Len(r.s) != 0 {
		t.Errorf("older replicas would differ: %+v", r.note("n1"))
	}
}

func TestLostGVisorIsRemembered(t *testing.T) {
	r := newLatestRig(t, Limits{})
	register := func(cpu uint32, abilities ...string) bool {
		r.node("n1", func(n *Node) { n.FeatureLevel, n.CPUMillis, n.Abilities = FeatureLevel, cpu, abilities })
		n, _ := r.s.Node("n1")
		return r.note("n1").LostGVisor(n)
	}
	if register(1000, "pids") || register(1000, RuntimeGVisor) || register(0) {
		t.Error("lost before it was installed, while it works, or during a shutdown")
	}
	if !register(1000, "pids") || register(0) || !register(1000, "pids") {
		t.Error("not lost after each restart without it")
	}
	r.ok(CmdForgetGVisor, ForgetGVisor{Node: "n1"})
	if register(1000, "pids") {
		t.Error("still lost after it was forgotten")
	}
}
