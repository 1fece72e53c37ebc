package fsm

import "testing"

func (r *rig) nightly() Schedule {
	s, _ := Schedules.Get(r.s, DefaultNamespace+"/nightly")
	return s
}

func (r *rig) fireNightly(skip string) {
	s := r.nightly()
	r.ok(CmdFireSchedule, FireSchedule{Ref: s.Ref(), Due: s.NextAt, At: s.NextAt, Next: s.NextAt + second, Skip: skip})
}

func TestFailedTicksAreCounted(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdCreateSchedule, Schedule{Name: "nightly", Plan: planOf(r.step("a", 1)), Rules: ScheduleRules{Overlap: OverlapSkip}, NextAt: epoch})
	want := func(n int, after string) {
		t.Helper()
		if got := r.nightly().FailedTicks; got != n {
			t.Fatalf("%d failed ticks after %s, want %d", got, after, n)
		}
	}
	finish := func(code int32) {
		r.runOn(r.advanceJobs()[0].ID, "w", code)
		r.advanceJobs()
	}
	r.fireNightly("its owner has lost access")
	want(1, "a refusal")
	r.fireNightly("")
	r.fireNightly("")
	want(1, "an overlap")
	finish(1)
	want(2, "a failed job")
	r.fireNightly("")
	finish(0)
	want(0, "a success")
}

func TestOnlyAFollowedTagIsRepinned(t *testing.T) {
	r := newJobRig(t, Limits{})
	old := Image{Name: "example.com/app:latest", Digest: "sha256:1"}
	plan := planOf(r.step("follows", 1), r.step("pinned", 1))
	for i := range plan.Steps {
		plan.Steps[i].Spec, _ = Marshal(Spec{Command: []string{"true"}, Image: &old})
	}
	r.ok(CmdCreateSchedule, Schedule{Name: "nightly", Plan: plan, Follows: []int{0}, NextAt: epoch})
	moved := Image{Name: old.Name, Digest: "sha256:2"}
	for _, stale := range []StepImage{{Step: 1, Image: moved}, {Image: Image{Name: "example.com/other:latest"}}} {
		if result := r.do(CmdRepinSchedule, RepinSchedule{Ref: r.nightly().Ref(), Images: []StepImage{stale}}); result.Code != CodeUnavailable {
			t.Errorf("%+v: %+v", stale, result)
		}
	}
	r.ok(CmdRepinSchedule, RepinSchedule{Ref: r.nightly().Ref(), Images: []StepImage{{Image: moved}}})
	r.fireNightly("")
	if steps := r.job(1).Plan.Steps; *steps[0].Template().Image != moved || *steps[1].Template().Image != old {
		t.Errorf("the job has %+v and %+v", steps[0].Template().Image, steps[1].Template().Image)
	}
}

func TestTickRunsOnlyItsOwnPlan(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdCreateSchedule, Schedule{Name: "nightly", Plan: planOf(r.step("a", 1)), Source: &ScheduleSource{Job: "job"}, NextAt: epoch})
	plan := func(source string, at int64) Code {
		return r.do(CmdRepinSchedule, RepinSchedule{Ref: r.nightly().Ref(), Tick: &TickPlan{at, source, planOf(r.step("a", 3))}}).Code
	}
	stale, other := plan("a replaced job", epoch), plan("job", epoch+1)
	r.fireNightly("")
	if s := r.nightly(); stale != CodeUnavailable || other != OK || s.LastJob != 0 || s.NextAt != epoch {
		t.Fatalf("%v and %v, and then %+v", stale, other, s)
	}
	plan("job", epoch)
	r.fireNightly("")
	if size := r.job(1).Plan.Steps[0].Size(); size != 3 {
		t.Errorf("the job has %d tasks", size)
	}
}

func TestTickWaitsForALingeringAttempt(t *testing.T) {
	for _, overlap := range []string{OverlapReplace, OverlapSkip, OverlapWait, OverlapAllow} {
		r := newJobRig(t, Limits{})
		r.ok(CmdCreateSchedule, Schedule{Name: "nightly", Plan: writerPlan(r, 1, nil), Rules: ScheduleRules{Overlap: overlap}, NextAt: epoch})
		r.fireNightly("")
		r.assign(1, 1, "w")
		if overlap == OverlapReplace {
			r.fireNightly("") // its job is replaced in turn
		} else {
			r.ok(CmdCancelJob, JobRef{1})
		}
		r.fireNightly("")
		tick := r.job(r.nightly().LastJob)
		_, awaited := AwaitedLingering(r.s, &tick, 0)
		waits := r.firstTask(tick.ID) == 0
		if want := overlap != OverlapAllow; waits != want || awaited != want {
			t.Errorf("with %s: the next job waits: %t, and can say why: %t", overlap, waits, awaited)
		}

		r.ok(CmdCreateSchedule, Schedule{Name: "other", Plan: writerPlan(r, 1, nil), Rules: ScheduleRules{Overlap: overlap}})
		other, _ := Schedules.Get(r.s, DefaultNamespace+"/other")
		if r.firstTask(JobID(r.ok(CmdRunSchedule, other.Ref()).First)) == 0 {
			t.Errorf("with %s: the job of another schedule waits", overlap)
		}

		r.report(1, 1, "w", AttemptResult{Reason: EndCancelled})
		if r.firstTask(tick.ID) == 0 {
			t.Errorf("with %s: the next job still waits after the attempt's end", overlap)
		}
	}
}
