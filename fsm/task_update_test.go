package fsm

import (
	"testing"
	"time"
)

func TestUpdateTask(t *testing.T) {
	r := newLatestRig(t, Limits{})
	id := r.startAttempt(Shape{RunTimeout: time.Minute})
	other := r.startAttempt(Shape{RunTimeout: time.Minute})
	r.ok(CmdUpdateTask, UpdateTask{ID: id, RunTimeout: time.Hour})
	r.now, _ = r.s.m.tasks.get(other).timerAt(FeatureLevel)
	r.ok(CmdTick, nil)
	if r.task(id).State != Running || r.task(other).State != Failed {
		t.Errorf("the extended task is %v, and the other %v", r.task(id).State, r.task(other).State)
	}
	for id, want := range map[TaskID]Code{other: CodeConflict, 99: CodeNotFound} {
		if got := r.do(CmdUpdateTask, UpdateTask{ID: id, RunTimeout: time.Hour}); got.Code != want {
			t.Errorf("updating %v gave %+v, want %v", id, got, want)
		}
	}
	replay(t, r, len(r.log)-3)
}

// guards P2
func TestCancelledTaskKeepsOnlyItsUsage(t *testing.T) {
	r := newLatestRig(t, Limits{})
	id := r.startAttempt(Shape{})
	r.ok(CmdCancel, Cancel{Tasks: []TaskID{id}})
	index := r.task(id).Index
	r.report(id, 1, "n1", AttemptResult{Reason: EndExit, ExitCode: 3, CPUTime: time.Hour, MemoryPeakBytes: 5})
	r.report(id, 1, "n1", AttemptResult{Reason: EndCancelled}) // a repeat counts for nothing
	v := r.task(id)
	if v.State != Cancelled || v.Index != index || v.Result.Reason != EndCancelled || v.Result.ExitCode != 0 {
		t.Errorf("the report changed the task's end: %+v, %+v", v, v.Result)
	}
	if v.Result.CPUTime != time.Hour || v.Result.MemoryPeakBytes != 5 {
		t.Errorf("its usage is %+v", v.Result)
	}
	replay(t, r, len(r.log)-1)
}
