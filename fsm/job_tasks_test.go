package fsm

import "testing"

func TestJobCountsTheWarningsOfTheResultsThatItKeeps(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 3))})
	tasks := r.advanceJobs()
	for _, v := range tasks {
		message := map[TaskID]string{1: "first", 3: "third"}[v.ID]
		r.assign(v.ID, 1, "w")
		r.report(v.ID, 1, "w", AttemptResult{Reason: EndExit, Message: message})
	}
	r.advanceJobs()
	if s := r.job(1).Steps[0]; s.Succeeded != 3 || s.Warned != 2 {
		t.Fatalf("%+v", s)
	}

	r.ok(CmdRerunJob, RerunJob{ID: 1, Steps: []int{0}, Positions: []int{0}})
	if s := r.job(1).Steps[0]; s.Warned != 1 || s.FirstWarning != "task t3: third" {
		t.Errorf("after the first task was dropped: %+v", s)
	}
}
