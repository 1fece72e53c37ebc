package fsm

import "testing"

func TestHeldArrayLeavesTheQueueToOthers(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{QueuedTasks: 4}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 5))})
	r.assign(1, 1, "w")
	r.advanceJobs()
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true)})
	if queued := r.advanceJobs(); len(queued) > 0 || r.task(1).State != Running {
		t.Fatalf("%d tasks are queued, and the one that ran is %s", len(queued), r.task(1).State)
	}
	r.runTask(r.submit(Shape{}), 0)
	r.report(1, 1, "w", AttemptResult{Reason: EndExit})
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(false)})
	r.expectRestToSucceed(4)
}

func TestArrayLeavesAPartOfTheQueueToOthers(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{QueuedTasks: 20}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 60))})
	if queued := r.advanceJobs(); len(queued) != 16 {
		t.Fatalf("the array has queued %d tasks", len(queued))
	}
	for range 3 {
		r.submit(Shape{})
	}
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("b", 1))})
	if queued := r.advanceJobs(); len(queued) != 20 {
		t.Fatalf("with three tasks and a job of one, %d tasks are queued", len(queued))
	}
}

func TestHeldJobEndsItsBatchesAfterTheirCurrentTasks(t *testing.T) {
	r := newBatchRig(t, 6, 3, 0)
	r.ok(CmdAssign, Assign{[]Assignment{{1, 1, "w"}, {2, 1, "w"}}})
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true)})
	r.wantRecalled(1, 2, 3, 4, 5, 6)
	r.giveBack(4, 5, 6) // the first batch is ahead of its reports
	for _, id := range []TaskID{1, 2, 3} {
		if !r.report(id, 1, "w", AttemptResult{Reason: EndExit}) {
			t.Errorf("the hold has ended %s, which had started", id)
		}
	}
	r.advanceJobs()
	if live := r.s.List(Filter{States: []TaskState{Queued, Running}}); len(live) > 0 {
		t.Fatalf("%s is %s", live[0].ID, live[0].State)
	}
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(false)})
	r.expectRestToSucceed(3)
}

// expectRestToSucceed runs the first job to its end, which must take so many tasks.
func (r *rig) expectRestToSucceed(want int) {
	ran := 0
	for queued := r.advanceJobs(); len(queued) > 0; queued = r.advanceJobs() {
		r.assign(queued[0].ID, 1, "w")
		for _, v := range r.s.List(Filter{States: []TaskState{Running}}) {
			r.report(v.ID, 1, "w", AttemptResult{Reason: EndExit})
			ran++
		}
	}
	if j := r.job(1); j.State != Succeeded || ran != want {
		r.t.Fatalf("the job is %s after %d more tasks, want %d: %+v", j.State, ran, want, j.Steps)
	}
}
