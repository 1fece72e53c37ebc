package fsm

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// guards P3: a worker may rely on the tolerance that it was told.
func TestUpdateNeverShortensARunningTolerance(t *testing.T) {
	durations := rapid.SampledFrom([]time.Duration{time.Second, time.Minute, 10 * time.Minute, time.Hour, 5 * time.Hour})
	orNone := rapid.OneOf(rapid.Just(time.Duration(0)), durations)
	rapid.Check(t, func(t *rapid.T) {
		r := newJobRig(t, Limits{})
		id := r.submitSpec(Shape{LostAfter: orNone.Draw(t, "fixed"), MinLostAfter: orNone.Draw(t, "least")})
		for range rapid.IntRange(0, 4).Draw(t, "losses") {
			r.attemptOn(id, AttemptResult{Reason: EndLost})
		}
		if !r.assign(id, r.task(id).Attempt+1, "w") {
			t.Fatal("it does not start")
		}
		for range 3 {
			before, asked := r.s.ToleranceOf(r.task(id)), durations.Draw(t, "asked")
			r.ok(CmdUpdateTask, UpdateTask{ID: id, LostAfter: asked})
			after := r.s.ToleranceOf(r.task(id))
			if after.Least < before.Least || after.Most < before.Most || after.At(0) < asked {
				t.Fatalf("%v turned %+v into %+v", asked, before, after)
			}
		}
	})
}

func TestQueuedTasksGetTheNewToleranceAsItIs(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.submitArrayAs("alice", 2, Shape{LostAfter: time.Hour})
	r.assign(1, 1, "w")
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, LostAfter: time.Minute})
	if running, queued := r.task(1).Shape.LostAfter, r.task(2).Shape.LostAfter; running != time.Hour || queued != time.Minute {
		t.Errorf("the running task has %v, and the queued one %v", running, queued)
	}
}
