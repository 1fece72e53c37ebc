package fsm

import (
	"slices"
	"testing"
	"time"
)

// newEarlyRig has an array of ten tasks, numbered from 1. The first runs on w, and the next three are early.
func newEarlyRig(t *testing.T) *rig {
	r := newArrayRig(t, func(*Spec) {})
	if got := r.assignEarly(3); got != 3 {
		t.Fatalf("%d tasks are early, want 3", got)
	}
	return r
}

func newArrayRig(t *testing.T, change func(*Spec)) *rig {
	r := newJobRig(t, Limits{})
	spec := Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: batchCPUMillis, RunTimeout: time.Hour}}
	change(&spec)
	step := r.step("a", 10)
	step.Spec, _ = Marshal(spec)
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	if !r.assign(1, 1, "w") {
		t.Fatal("the first task has not started")
	}
	return r
}

func (r *rig) assignEarly(perSlot uint32) uint32 {
	return r.ok(CmdAssignEarly, AssignEarly{Shares: []EarlyShare{{Node: "w", Step: StepRef{Job: 1}, PerSlot: perSlot}}}).Count
}

func (r *rig) reportAll(reports ...AttemptReport) {
	r.ok(CmdReport, Report{Node: "w", Incarnation: 1, Reports: reports})
}

// returnOf is the report with which a worker gives an early task back.
func (r *rig) returnOf(id TaskID) AttemptReport {
	v := r.task(id).Assigned()
	return AttemptReport{Task: id, Attempt: v.Attempt, Result: AttemptResult{Reason: EndShutdown}, Unstarted: true, Ticket: v.Index}
}

func successOf(id, next TaskID) AttemptReport {
	return AttemptReport{Task: id, Attempt: 1, Result: AttemptResult{Reason: EndExit, WallTime: time.Millisecond}, Next: next}
}

// wantShown checks all that counts or lists running tasks.
func (r *rig) wantShown(running ...TaskID) {
	r.t.Helper()
	var listed []TaskID
	for _, v := range r.s.List(Filter{States: []TaskState{Running}}) {
		listed = append(listed, v.ID)
	}
	node, _ := r.s.Node("w")
	usage, counts := r.s.NamespaceUsage(DefaultNamespace), r.s.Counts()
	got := []int{node.Running, int(usage.Running), counts.Running, r.s.RunningBySteps()[StepRef{Job: 1}], int(node.UsedCPUMillis / batchCPUMillis), int(usage.CPUMillis / batchCPUMillis)}
	if !slices.Equal(listed, running) || slices.Min(got) != len(running) || slices.Max(got) != len(running) {
		r.t.Fatalf("%v are listed as running and %v counted, want %v", listed, got, running)
	}
	if queued := len(r.s.List(Filter{States: []TaskState{Queued}})); queued != counts.Queued || queued != int(usage.Queued) {
		r.t.Fatalf("%d are listed as queued, and %d and %d counted", queued, counts.Queued, usage.Queued)
	}
}

func (r *rig) wantNeverStarted(id TaskID, state TaskState) {
	r.t.Helper()
	if v := r.task(id); v.State != state || v.Attempt != 0 || v.StartedAt != 0 || v.Node != "" || v.Result != nil || len(v.Past) > 0 {
		r.t.Fatalf("%s is %+v, want it %s without an attempt", id, v, state)
	}
}

func TestEarlyTaskLooksQueuedUntilItHasAReservation(t *testing.T) {
	r := newEarlyRig(t)
	restart := len(r.log)
	r.reload()
	r.wantShown(1)
	r.wantNeverStarted(2, Queued)
	waiting := 0
	for _, w := range r.s.Waiters() {
		waiting += w.Queued
	}
	if waiting != 9 {
		t.Errorf("%d tasks wait in the queue, want 9", waiting)
	}
	if v := r.task(2).Assigned(); v.State != Running || v.Attempt != 1 || v.Node != "w" || len(r.s.Running("w")) != 4 {
		t.Fatalf("its worker has %+v", v)
	}

	r.now += int64(50 * time.Minute)
	r.reportAll(successOf(1, 3), successOf(2, 0))
	r.wantShown(3)
	if v := r.task(2); v.State != Succeeded || v.FinishedAt-v.StartedAt != int64(time.Millisecond) {
		t.Errorf("the task in between is %+v", v)
	}
	r.now += int64(50 * time.Minute)
	r.ok(CmdTick, nil)
	r.reportAll(successOf(3, 0), r.returnOf(4))
	r.wantShown()
	if v := r.task(3); v.State != Succeeded {
		t.Errorf("its run timeout has counted from its assignment: %+v", v)
	}
	if minutes := r.consumed(0, DayOf(r.now)).Millis / 60_000; minutes != 100 {
		t.Errorf("charged for %d minutes, want 100", minutes)
	}
	replay(t, r, restart)
	r.record("early")
}

func TestEarlyTaskTakesOnlyAFreedReservation(t *testing.T) {
	r := newEarlyRig(t)
	r.reportAll(successOf(2, 3))
	r.wantShown(1)
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{1}})
	r.reportAll(successOf(1, 3))
	r.reportAll(successOf(1, 4))
	r.wantShown(3)
}

func TestReturnUndoesAnEarlyAssignment(t *testing.T) {
	r := newEarlyRig(t)
	returned := r.returnOf(2)
	r.reportAll(returned)
	r.wantNeverStarted(2, Queued)
	if got := r.s.PlanView(1, 1).Classes[0].Tasks; got[0] != (QueuedTask{ID: 2, NextAttempt: 1}) {
		t.Fatalf("the line begins with %v", got)
	}
	r.assignEarly(3)
	r.reportAll(returned)
	if r.task(2).EarlyOn != "w" {
		t.Fatal("a repeated return has taken back the next early attempt")
	}
	r.reportAll(r.returnOf(2))
	r.assign(2, 1, "w")
	returned.Ticket = r.task(2).Index
	r.reportAll(returned)
	r.wantShown(1, 2)
}

func TestReturnThatCrossesAChangeIsAssignedAgain(t *testing.T) {
	r := newEarlyRig(t)
	crossing := r.returnOf(2)
	r.ok(CmdUpdateTask, UpdateTask{ID: 2, RunTimeout: time.Minute})
	command, _ := NewCommand(CmdReport, RequestID{}, "", Report{Node: "w", Incarnation: 1, Reports: []AttemptReport{crossing}})
	if changes := r.batch(command).Changes; !slices.Contains(changes, Change{Kind: ChangeAssigned, Task: 2, Attempt: 1, Node: "w"}) {
		t.Errorf("its worker is told %v", changes)
	}
}

func TestCancelledEarlyTaskNeverBegan(t *testing.T) {
	r := newEarlyRig(t)
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: 3, Attempt: 1, Outputs: r.putChunk(DefaultNamespace, "a", 1)}}})
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{1, 2, 3}})
	r.wantNeverStarted(2, Cancelled)
	if !r.s.Killed("w", 2) || r.s.Killed("w", 1) || r.task(3).Attempt != 1 {
		t.Errorf("want no grace for t2 alone, and an attempt for the outputs of t3")
	}
	r.reload()
	r.reportAll(successOf(1, 0), r.returnOf(4))
	r.wantShown()
	r.reportAll(successOf(2, 0), successOf(3, 0))
	r.wantNeverStarted(2, Cancelled)
	if left := r.s.Superseded("w"); len(left) > 0 {
		t.Errorf("%v are still stopping", left)
	}
}

func TestEarlyTaskLosesNothingWithItsNode(t *testing.T) {
	r := newEarlyRig(t)
	restored := newJobRig(t, Limits{})
	restored.mustRestore(r)
	if queued := restored.advanceJobs(); len(queued) != 10 {
		t.Errorf("a backup has %d queued tasks, want 10", len(queued))
	}
	r.ok(CmdExpireWorker, ExpireWorker{Node: "w", Incarnation: 1})
	r.wantShown()
	if running, early := r.task(1), r.task(2); running.Lost != 1 || early.Lost != 0 || early.Attempt != 1 || early.EarlyOn != "" {
		t.Errorf("the running task is %+v, and the early one %+v", running, early)
	}
}

func TestEarlyTasksAreRecalled(t *testing.T) {
	for name, cause := range map[string]func(*rig){
		"other work": func(r *rig) { r.ok(CmdAssignEarly, AssignEarly{Recall: true}) },
		"a cordon":   func(r *rig) { r.ok(CmdCloseNode, CloseNode{Node: "w", Closed: true}) },
		"a priority": func(r *rig) { r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Priority: new(uint8(3))}) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newEarlyRig(t)
			cause(r)
			r.wantRecalled(2, 3, 4)
			r.reportAll(r.returnOf(2), r.returnOf(3))
			r.ok(CmdCancel, Cancel{Tasks: []TaskID{4}})
			r.wantNeverStarted(2, Queued)
			if recalls.Len(r.s) > 0 {
				t.Errorf("%d recalls are left", recalls.Len(r.s))
			}
		})
	}
}

func TestReturnedTasksObeyALowerMaxParallel(t *testing.T) {
	r := newEarlyRig(t)
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, MaxParallel: new(1)})
	r.reportAll(r.returnOf(2), r.returnOf(3), r.returnOf(4))
	if queued := r.advanceJobs(); len(queued) > 0 {
		t.Errorf("%d tasks are queued beside the running one", len(queued))
	}
}

func TestTasksWithEffectsAreNeverEarly(t *testing.T) {
	for name, change := range map[string]func(*Spec){
		"on_lost fail": func(s *Spec) { s.Shape.OnLost = OnLostFail },
		"writable mount": func(s *Spec) {
			s.Shape.RetryChosen, s.Mounts = true, []Mount{{Source: "/a", Target: "/a", Writable: true}}
		},
		"network":     func(s *Spec) { s.AllowHosts = []string{"example.com"} },
		"resume":      func(s *Spec) { s.Resume, s.Outputs = true, []string{"out"} },
		"batch 1":     func(s *Spec) { s.Shape.Unbatched = true },
		"preemptible": func(s *Spec) { s.Shape.Preemptible = true },
	} {
		t.Run(name, func(t *testing.T) {
			if got := newArrayRig(t, change).assignEarly(3); got > 0 {
				t.Errorf("%d tasks are early", got)
			}
		})
	}
}

func TestEarlyTasksStayWithinTheirShare(t *testing.T) {
	if got := newEarlyRig(t).assignEarly(4); got != 1 {
		t.Errorf("%d tasks have filled up a share that lacked one", got)
	}
	for name, c := range map[string]struct {
		before func(*rig)
		want   uint32
	}{
		"half for two nodes": {func(*rig) {}, 5},
		"the last of a line": {func(r *rig) { r.assignEarly(5); r.assignEarly(9); r.assignEarly(9) }, 1},
		"a third for three":  {func(r *rig) { r.node("x", func(n *Node) { n.FeatureLevel = FeatureLevel }) }, 3},
		"a closed node":      {func(r *rig) { r.ok(CmdCloseNode, CloseNode{Node: "w", Closed: true}) }, 0},
		"a full quota":       {func(r *rig) { r.setQuota(DefaultNamespace, Quota{CPUMillis: batchCPUMillis}) }, 5},
		"an exceeded quota":  {func(r *rig) { r.assign(2, 1, "w"); r.setQuota(DefaultNamespace, Quota{CPUMillis: batchCPUMillis}) }, 0},
		"missing content":    {func(r *rig) { AwaitedChunks.Put(r.s.m, AwaitedChunk{Key: "a"}) }, 0},
		"nothing running":    {func(r *rig) { r.reportAll(successOf(1, 0)) }, 0},
		"up to a different":  {func(r *rig) { r.ok(CmdUpdateTask, UpdateTask{ID: 5, RunTimeout: time.Minute}) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := newArrayRig(t, func(*Spec) {})
			c.before(r)
			if got := r.assignEarly(9); got != c.want {
				t.Errorf("%d more tasks are early, want %d", got, c.want)
			}
		})
	}
}
