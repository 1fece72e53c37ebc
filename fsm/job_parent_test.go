package fsm

import "testing"

// guards P2
func TestOnlyARunningAttemptSubmitsJobs(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.startAttempt(Shape{CPUMillis: 500})
	want := func(parent ParentAttempt, code Code) {
		t.Helper()
		if got := r.do(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1)), Parent: &parent}); got.Code != code {
			t.Errorf("%+v: %+v, want %v", parent, got, code)
		}
	}
	want(ParentAttempt{id, 1}, OK)
	want(ParentAttempt{id + 100, 1}, CodeConflict)
	r.report(id, 1, "n1", AttemptResult{Reason: EndLost})
	want(ParentAttempt{id, 1}, CodeConflict)
	r.assign(id, 2, "n1")
	want(ParentAttempt{id, 1}, CodeConflict)
	want(ParentAttempt{id, 2}, OK)
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	want(ParentAttempt{id, 2}, CodeConflict)
}
