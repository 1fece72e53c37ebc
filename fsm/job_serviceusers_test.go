package fsm

import "testing"

func userOfServices(stateless bool, s Shape) Spec {
	s.HasServices, s.StatelessServices = true, stateless
	return Spec{Command: []string{"add"}, Services: []Service{{Name: "db", Target: "db", Port: 1, Step: true}}, Shape: s}
}

// serviceRigAt is newServiceRig with two nodes, at some feature level.
func serviceRigAt(t *testing.T, level uint32) serviceRig {
	r := serviceRig{newRig(t, Limits{})}
	for _, id := range []NodeID{"a", "b"} {
		r.node(id, func(node *Node) { node.FeatureLevel, node.CPUMillis = FeatureLevel, 4000 })
	}
	r.ok(CmdSetFeatureLevel, SetFeatureLevel{level})
	return r
}

// guards P2
func TestLostUserOfAServiceRunsAgainOnlyIfAllowed(t *testing.T) {
	for name, c := range map[string]struct {
		level    uint32
		spec     Spec
		want     TaskState
		tolerant bool
	}{
		"by default":       {FeatureLevel, userOfServices(false, Shape{}), Failed, true},
		"on_lost retry":    {FeatureLevel, userOfServices(false, Shape{RetryChosen: true}), Queued, true},
		"retries":          {FeatureLevel, userOfServices(false, Shape{RetryLimit: 1}), Queued, true},
		"stateless":        {FeatureLevel, userOfServices(true, Shape{}), Queued, false},
		"before its level": {ServiceStateLevel - 1, userOfServices(false, Shape{}), Queued, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := serviceRigAt(t, c.level)
			step := userStep("add", 1, 0, 0)
			step.Spec, _ = Marshal(c.spec)
			id := r.submitSteps(serviceStep("db", 1), step)
			r.serve(id, 0, "a")
			user := r.start(r.taskOf(id, 1, 0), "b")
			if got := r.s.ToleranceOf(user); (got.Least == writerTolerance) != c.tolerant {
				t.Errorf("it tolerates %+v", got)
			}
			r.ok(CmdExpireWorker, ExpireWorker{Node: "b", Incarnation: 1})
			if got := r.task(user.ID).State; got != c.want {
				t.Errorf("it is %s, want %s", got, c.want)
			}
			if name == "by default" {
				r.record("service_lost_user")
			}
		})
	}
}

func TestServiceIsNotDismissedWhileAUserIsStopping(t *testing.T) {
	for level, waits := range map[uint32]bool{stoppingUsersLevel - 1: false, FeatureLevel: true} {
		r := serviceRigAt(t, level)
		id := r.submitSteps(serviceStep("db", 1), userStep("add", 1, 1, 0), userStep("other", 1, 1))
		db := r.serve(id, 0, "a")
		user, other := r.start(r.taskOf(id, 1, 0), "b").ID, r.start(r.taskOf(id, 2, 0), "b").ID
		r.ok(CmdCancel, Cancel{Tasks: []TaskID{user, other}})
		r.advanceJobs()
		if r.dismissed(db) == waits {
			t.Errorf("at level %d, dismissed is %t", level, !waits)
		}
		r.report(user, 1, "b", AttemptResult{Reason: EndCancelled})
		r.advanceJobs()
		if !r.dismissed(db) {
			t.Errorf("at level %d, the service outlasts its users", level)
		}
		if waits {
			r.record("service_stopping_user")
		}
	}
}

func TestServiceOfACancelledJobServesItsStoppingUsers(t *testing.T) {
	r := newServiceRig(t, 4, 4)
	start := func() (id JobID, db, user TaskID) {
		id = r.submitSteps(serviceStep("db", 1), userStep("add", 1, 1, 0))
		db = r.serve(id, 0, "a")
		return id, db, r.start(r.taskOf(id, 1, 0), "b").ID
	}
	id, db, user := start()
	r.ok(CmdCancelJob, JobRef{ID: id})
	if got, err := r.s.ServingAttempt(user, "db"); got != (Assignment{Task: db, Attempt: 1, Node: "a"}) || !r.s.ServesStoppingUsers(StepRef{id, 0}) {
		t.Errorf("the stopping user is served by %+v: %v", got, err)
	}
	r.report(user, 1, "b", AttemptResult{Reason: EndCancelled})
	if r.s.ServesStoppingUsers(StepRef{id, 0}) {
		t.Error("the service outlasts its users")
	}

	id, db, _ = start()
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{db}})
	r.advanceJobs()
	if r.s.ServesStoppingUsers(StepRef{id, 0}) {
		t.Error("a service that was itself cancelled waits for its users")
	}
}
