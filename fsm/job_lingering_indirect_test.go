package fsm

import "testing"

func TestIndirectSuccessorsWaitForALingeringAttempt(t *testing.T) {
	submit := func(r *rig, steps ...StepPlan) JobID {
		return JobID(r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(steps...)}).First)
	}
	successors := map[string]func(*rig) StepRef{
		"a job after a chain": func(r *rig) StepRef {
			submit(r, r.step("merge", 1, Need{Job: 1}))
			submit(r, r.step("plot", 1, Need{Job: 2}))
			return StepRef{Job: submit(r, r.step("clean", 1, Need{Job: 3, Any: true}))}
		},
		"a step": func(r *rig) StepRef {
			return StepRef{submit(r, r.step("merge", 1, Need{Task: 1}), r.step("clean", 1, Need{Step: 0, Any: true})), 1}
		},
		"a job after each element": func(r *rig) StepRef {
			submit(r, r.step("count", 1, Need{Job: 1, Each: true}))
			return StepRef{Job: submit(r, r.step("clean", 1, Need{Job: 2, Failed: true}))}
		},
	}
	for name, submitSuccessor := range successors {
		r := newJobRig(t, Limits{})
		r.ok(CmdSubmitJob, SubmitJob{Plan: writerPlan(r, 1, nil)})
		r.assign(1, 1, "w")
		last := submitSuccessor(r)
		r.ok(CmdCancelJob, JobRef{1})
		queued := r.advanceJobs()
		if state := r.job(2).Steps[0].State; state != Cancelled {
			t.Errorf("%s: the step in between is %s", name, state)
		}
		j := r.job(last.Job)
		if _, awaited := AwaitedLingering(r.s, &j, last.Step); !awaited || len(queued) > 0 {
			t.Errorf("%s does not wait, or cannot say why", name)
		}
		r.report(1, 1, "w", AttemptResult{Reason: EndCancelled})
		if len(r.advanceJobs()) != 1 {
			t.Errorf("%s still waits after the attempt's end", name)
		}
	}
}

func TestNothingWaitsBeyondAStepThatRan(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: writerPlan(r, 2, nil)})
	r.runTask(1, 0)
	r.assign(2, 1, "w")
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("merge", 1, Need{Job: 1, Started: true}))})
	r.runTask(r.firstTask(2), 1)
	r.ok(CmdCancelJob, JobRef{1})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("clean", 1, Need{Job: 2, Any: true}))})
	if r.firstTask(3) == 0 {
		t.Error("it waits for a job that its predecessor did not wait for")
	}
}
