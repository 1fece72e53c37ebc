package fsm

import "testing"

func TestWhoMayPreemptWhom(t *testing.T) {
	ordinary := func(namespace string, priority uint8) Shape {
		return Shape{Namespace: namespace, Priority: priority, CPUMillis: 2000}
	}
	lent := func(namespace string, priority uint8) Shape {
		return Shape{Namespace: namespace, Priority: priority, CPUMillis: 2000, Preemptible: true}
	}
	quotas := map[string]Quota{
		"capped": {MaxPriority: 30}, "borrows": {CPUMillis: 1000, Borrow: true},
		"reclaims": {CPUMillis: 2000, Reclaim: true}, "beyond": {CPUMillis: 1000, Borrow: true, Reclaim: true},
	}
	for name, c := range map[string]struct {
		waiter      Shape
		owner       string // the victim's is alice
		victim      Shape
		before, now bool
	}{
		"a low priority against another user": {ordinary("", 49), "bob", lent("", 50), false, true},
		"against its owner":                   {ordinary("", 49), "alice", lent("", 50), false, false},
		"against its owner's lower one":       {ordinary("", 49), "alice", lent("", 49), true, true},
		"against a raised priority":           {ordinary("", 49), "bob", lent("", 51), false, false},
		"under a cap":                         {ordinary("capped", 90), "bob", lent("", 31), false, false},
		"a low priority under a cap":          {ordinary("capped", 0), "bob", lent("", 30), false, true},
		"a victim under a cap":                {ordinary("", 50), "bob", lent("capped", 90), true, true},
		"a borrower":                          {ordinary("capped", 0), "bob", lent("borrows", 90), true, true},
		"preemptible work":                    {lent("", 90), "bob", lent("borrows", 0), false, false},
		"unless it reclaims":                  {lent("reclaims", 0), "bob", lent("borrows", 90), false, true},
		"but only from borrowers":             {lent("reclaims", 90), "bob", lent("", 0), false, false},
		"and only within its quota":           {lent("beyond", 90), "bob", lent("borrows", 0), false, false},
	} {
		for level, want := range map[uint32]bool{publicPreemptionLevel - 1: c.before, publicPreemptionLevel: c.now} {
			r := newRigAt(t, level)
			for namespace, q := range quotas {
				q.Reclaim = q.Reclaim && level == publicPreemptionLevel
				r.ok(CmdPutNamespace, PutNamespace{Name: namespace, Quota: q})
			}
			r.started(ordinary("", 50))
			victim := r.started(c.victim)
			waiter := r.doAs(c.owner, CmdSubmit, Submit{[]Submission{{Shape: c.waiter, Spec: spec(t, "")}}}).First
			opens := len(r.s.Openings(1, 1).Classes) > 0
			if got := r.claim(waiter, victim); got != want || opens != want {
				t.Errorf("%s, at level %d: the claim is %v and the opening %v, want %v", name, level, got, opens, want)
			}
		}
	}
}

func TestClaimStaysWhileAnotherWriterHoldsItsVolume(t *testing.T) {
	for mode, moves := range map[VolumeMode]bool{VolumeReadOnly: true, VolumeReadWrite: false} {
		r := newJobRig(t, Limits{})
		r.ok(CmdCreateVolume, CreateVolume{Namespace: DefaultNamespace, Name: "data", LimitBytes: 1 << 20})
		victim, shape := r.started(r.wholeNode(true)), r.wholeNode(false)
		shape.Volumes = []VolumeMount{{Name: "data", Target: "/d", Mode: mode}}
		step := r.step("a", 1)
		step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: shape})
		r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
		waiter := r.advanceJobs()[0].ID
		r.claim(waiter, victim)
		r.submit(Shape{Volumes: []VolumeMount{{Name: "data", Target: "/d", Mode: VolumeReadWrite}}})
		r.node("x", func(n *Node) { n.FeatureLevel = FeatureLevel })
		movable := r.s.PlanView(1, 1).Claims[0].Movable
		r.ok(CmdPreempt, Preempt{[]Claim{{For: Assignment{waiter, 1, "x"}}}})
		if v := r.task(waiter); movable != moves || (v.Node == "x") != moves || (v.Claimed == "w") == moves {
			t.Errorf("mode %d: movable is %v, and the task %+v", mode, movable, v)
		}
	}
}

func TestClaimMovesToFreeCapacity(t *testing.T) {
	for level, moves := range map[uint32]bool{moveClaimLevel - 1: false, moveClaimLevel: true} {
		r := newRigAt(t, level)
		r.node("x", func(n *Node) { n.FeatureLevel = FeatureLevel })
		busy := r.submit(r.wholeNode(false))
		r.assign(busy, 1, "x")
		victim := r.started(r.wholeNode(true))
		waiter := r.submit(r.wholeNode(false))
		r.claim(waiter, victim)
		move := Preempt{[]Claim{{For: Assignment{waiter, 1, "x"}}}}
		if r.ok(CmdPreempt, move).Count > 0 || r.task(waiter).Claimed != "w" {
			t.Errorf("level %d: the claim has moved to a full node", level)
		}
		r.report(busy, 1, "x", AttemptResult{Reason: EndExit})
		movable := r.s.PlanView(1, 1).Claims[0].Movable
		r.ok(CmdPreempt, move)
		if v := r.task(waiter); movable != moves || (v.Node == "x") != moves {
			t.Errorf("level %d: movable is %v, and the task %+v", level, movable, v)
		}
		replay(t, r, len(r.log)-1)
	}
}
