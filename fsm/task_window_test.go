package fsm

import (
	"slices"
	"testing"
	"time"
)

func (r *rig) scheduleDrain(in time.Duration) {
	r.t.Helper()
	r.ok(CmdScheduleDrain, DrainWindow{Node: "w", At: r.now + int64(in), Reason: "new kernel", MoveAfter: time.Minute})
}

func (r *rig) draining() bool {
	n, _ := r.s.Node("w")
	return n.Draining
}

func TestWindowAdmitsWhatEndsInTime(t *testing.T) {
	r := newJobRig(t, Limits{})
	endless, early := r.started(Shape{}), r.started(Shape{RunTimeout: time.Minute})
	r.scheduleDrain(time.Hour)
	for _, c := range []struct {
		shape Shape
		want  bool
	}{
		{Shape{}, false},
		{Shape{RunTimeout: time.Hour + 1}, false},
		{Shape{RunTimeout: time.Hour}, true},
		{Shape{Preemptible: true}, true},
	} {
		if got := r.assign(r.submit(c.shape), 1, "w"); got != c.want {
			t.Errorf("%+v started: %t", c.shape, got)
		}
	}
	if late := r.s.LateTasks("w"); len(late) != 1 || late[0].ID != endless {
		t.Errorf("late: %+v", late)
	}
	r.report(early, 1, "w", AttemptResult{Reason: EndExit})

	cut := len(r.log)
	r.node("w", func(n *Node) { n.FeatureLevel = FeatureLevel })
	at, _ := r.s.NextDeadline()
	if at != r.now+int64(time.Hour) {
		t.Fatalf("the next deadline is in %v", time.Duration(at-r.now))
	}
	r.now = at
	if r.assign(r.submit(Shape{Preemptible: true}), 1, "w") {
		t.Error("a task started between the window's time and its tick")
	}
	r.ok(CmdTick, nil)
	note := r.note("w")
	if !r.draining() || *note.Drain != (Closure{By: "alice", At: at, Reason: "new kernel"}) || note.MoveAt != at+60*second {
		t.Errorf("after its time: %+v", note)
	}
	if recalls := r.s.Recalls("w"); len(recalls) != 1 || !recalls[0].Preempt || !r.task(recalls[0].Task).Shape.Preemptible {
		t.Errorf("recalled: %+v", recalls)
	}
	if next, _ := r.s.NextDeadline(); next <= at {
		t.Error("the window is still due")
	}
	r.ok(CmdUndrain, Undrain{Node: "w"})
	if !r.assign(r.submit(Shape{}), 1, "w") {
		t.Error("the node stays closed")
	}
	replay(t, r, cut)
	r.record("windows")
}

func TestUndrainCanKeepAWindow(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.scheduleDrain(time.Hour)
	r.ok(CmdDrainNode, DrainNode{Node: "w", Drain: true})
	r.ok(CmdUndrain, Undrain{Node: "w", KeepWindow: true})
	if r.draining() || DrainWindows.Len(r.s) != 1 {
		t.Fatal("the drain has stayed, or the window has gone")
	}
	r.ok(CmdDrainNode, DrainNode{Node: "w", Drain: true})
	r.now += int64(time.Hour)
	r.ok(CmdTick, nil)
	r.ok(CmdUndrain, Undrain{Node: "w", KeepWindow: true})
	if !r.draining() {
		t.Error("a window that started during another drain was lifted with that")
	}
}

func TestWindowIsInTheFutureAndGoesWithItsNode(t *testing.T) {
	r := newJobRig(t, Limits{})
	if got := r.do(CmdScheduleDrain, DrainWindow{Node: "w", At: r.now}); got.Code != CodeInvalid {
		t.Errorf("a window that starts now: %+v", got)
	}
	r.scheduleDrain(time.Hour)
	if err := r.restoreBackupOf(newJobRig(t, Limits{})); err != nil || DrainWindows.Len(r.s) != 1 {
		t.Fatalf("after a restore: %d windows, %v", DrainWindows.Len(r.s), err)
	}
	r.ok(CmdRemoveNode, RemoveNode{Node: "w"})
	if _, due := r.s.NextDeadline(); due {
		t.Error("a removed node has a window")
	}
}

func TestWholeBatchEndsBeforeAWindow(t *testing.T) {
	r := newBatchRig(t, 5, 5, 0) // of an hour each
	r.assign(1, 1, "w")
	r.scheduleDrain(150 * time.Minute)
	r.wantRecalled(2, 3, 4, 5)
	r.giveBack(2, 3, 4, 5)
	r.assign(2, 2, "w")
	if r.task(3).Follows != 2 || r.task(4).State != Queued {
		t.Errorf("the batch has not two tasks: %+v", r.s.Running("w"))
	}
}

func TestLinesAreDividedByTimeoutOnlyDuringAWindow(t *testing.T) {
	r := newJobRig(t, Limits{})
	loan := r.started(Shape{Preemptible: true, RunTimeout: time.Hour})
	for _, timeout := range []time.Duration{0, time.Hour, 0, time.Minute} {
		r.submit(Shape{RunTimeout: timeout})
	}
	want := func(s *State, ready ...int) {
		t.Helper()
		var got []int
		for _, c := range s.PlanView(10, 10).Classes {
			got = append(got, c.Ready)
		}
		if !slices.Equal(got, ready) {
			t.Errorf("the lines have %v tasks, want %v", got, ready)
		}
	}
	want(r.s, 4)
	r.scheduleDrain(time.Hour)
	want(r.s, 2, 1, 1)
	again, err := restarted(r.s)
	if err != nil {
		t.Fatal(err)
	}
	want(again, 2, 1, 1)
	r.ok(CmdUndrain, Undrain{Node: "w"})
	want(r.s, 4)
	r.report(loan, 1, "w", AttemptResult{Reason: EndExit})
	if loans := r.s.PlanView(0, 0).Loans; len(loans) > 0 {
		t.Errorf("loans are left: %+v", loans)
	}
}
