package fsm

import "testing"

// newThrottledArray submits an array of five, of which only the first has a task.
func newThrottledArray(t *testing.T) *rig {
	r := newJobRig(t, Limits{})
	step := r.step("a", 5)
	step.MaxParallel = 1
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	return r
}

// runQueued runs the first job until nothing is queued, and returns how many tasks that took.
func (r *rig) runQueued() (ran int) {
	for queued := r.advanceJobs(); len(queued) > 0; queued = r.advanceJobs() {
		r.runTask(queued[0].ID, 0)
		ran++
	}
	return ran
}

func TestCancelledElementsNeverRun(t *testing.T) {
	for name, meanwhile := range map[string]func(*rig){
		"at once": func(*rig) {},
		"twice":   func(r *rig) { r.ok(CmdCancelElements, CancelElements{ID: 1, Positions: []int{0, 2}}) },
		"across a hold": func(r *rig) {
			r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true)})
			r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(false)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newThrottledArray(t)
			r.ok(CmdCancelElements, CancelElements{ID: 1, Positions: []int{0, 2, 4}})
			meanwhile(r)
			ran := r.runQueued()
			if j := r.job(1); ran != 2 || j.State != Cancelled || j.Steps[0].Cancelled != 3 || j.Steps[0].Succeeded != 2 {
				t.Fatalf("%d ran, and the job is %s: %+v", ran, j.State, j.Steps)
			}
			r.ok(CmdRerunJob, RerunJob{ID: 1, Steps: []int{0}, Positions: []int{2}})
			if ran := r.runQueued(); ran != 1 {
				t.Fatalf("%d ran for one chosen element", ran)
			}
			r.ok(CmdRerunJob, RerunJob{ID: 1, Unsuccessful: true})
			r.expectRestToSucceed(2)
		})
	}
}

func TestCancellingEveryElementEndsTheJob(t *testing.T) {
	r := newThrottledArray(t)
	r.ok(CmdCancelElements, CancelElements{ID: 1, Positions: []int{0, 1, 2, 3, 4}})
	if j := r.job(1); j.State != Cancelled || j.Steps[0].Cancelled != 5 || r.task(1).State != Cancelled {
		t.Fatalf("the job is %s: %+v", j.State, j.Steps)
	}
}

func TestCancelledElementCancelsItsPartner(t *testing.T) {
	r := newThrottledArray(t)
	reader := r.step("b", 5)
	reader.Needs = []Need{{Job: 1, Each: true}}
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(reader)})
	r.ok(CmdCancelElements, CancelElements{ID: 1, Positions: []int{3}})
	r.ok(CmdCancelElements, CancelElements{ID: 2, Positions: []int{1}})
	ran := r.runQueued()
	if j := r.job(2); ran != 7 || j.State != Cancelled || j.Steps[0].Cancelled != 2 {
		t.Fatalf("%d ran, and the second job is %s: %+v", ran, j.State, j.Steps)
	}
}
