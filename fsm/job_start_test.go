package fsm

import (
	"strings"
	"testing"
	"time"
)

// slurmPlan returns a job of sbatch.
func (r *rig) slurmPlan(size int, change func(*StepPlan, *Spec)) JobPlan {
	step := r.step("main", size)
	spec := Spec{Command: []string{"sbatch"}, Slurm: &SlurmJob{}, Shape: Shape{Sharing: Shared, Labels: []Label{{SlurmLabel, "batch"}}}}
	if change != nil {
		change(&step, &spec)
	}
	step.Spec, _ = Marshal(spec)
	return planOf(step)
}

func (r *rig) sbatch(size int, rules StartRules, needs ...Need) JobID {
	plan := r.slurmPlan(size, func(s *StepPlan, _ *Spec) { s.Start, s.Needs = rules, needs })
	return JobID(r.ok(CmdSubmitJob, SubmitJob{Plan: plan}).First)
}

// firstTask plays the leader, and returns 0 if a job still waits.
func (r *rig) firstTask(id JobID) TaskID {
	r.advanceJobs()
	return FindJobTask(r.s, StepRef{Job: id}, 0).ID
}

func TestConditionsOfNeeds(t *testing.T) {
	r := newJobRig(t, Limits{})
	array := r.sbatch(2, StartRules{})
	needs := []Need{{Started: true, Element: 1}, {Element: 1}, {Started: true}, {Failed: true, Stopped: true}}
	for _, n := range needs {
		n.Job = array
		r.sbatch(1, StartRules{}, n)
	}
	unmet := r.sbatch(1, StartRules{}, Need{Job: array, Element: 1, Failed: true})
	for i, event := range []func(){
		func() { r.assign(1, 1, "w") },
		func() { r.report(1, 1, "w", AttemptResult{Reason: EndExit}) },
		func() {
			r.assign(2, 1, "w")
			r.ok(CmdCancelJob, JobRef{array})
		},
		func() { r.report(2, 1, "w", AttemptResult{Reason: EndCancelled}) },
	} {
		id := array + 1 + JobID(i)
		before := r.firstTask(id)
		event()
		if after := r.firstTask(id); before != 0 || after == 0 {
			t.Errorf("%+v: the task is %d before its event, and %d after", needs[i], before, after)
		}
	}
	if j := r.job(unmet); j.State != Cancelled {
		t.Errorf("the job that needs a failure is %s", j.State)
	}
	r.record("conditions")
}

func TestJobWaitsForItsTime(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.assign(r.firstTask(r.sbatch(1, StartRules{})), 1, "w")
	due := r.task(1).StartedAt + 60*second
	r.now += 30 * second
	jobs := []JobID{r.sbatch(1, StartRules{NotBefore: due}), r.sbatch(1, StartRules{}, Need{Job: 1, Started: true, Delay: time.Minute})}
	if ids, _, again := r.s.JobsDue(due - second); len(ids) > 0 || again != time.Second || r.firstTask(jobs[0])+r.firstTask(jobs[1]) != 0 {
		t.Fatalf("a second early, %v are due, and more after %v", ids, again)
	}
	ids, _, _ := r.s.JobsDue(due)
	r.now = due
	r.ok(CmdTick, nil)
	if len(ids) != 2 || r.firstTask(jobs[0]) == 0 || r.firstTask(jobs[1]) == 0 {
		t.Errorf("%v were due", ids)
	}
}

func TestUnmetNeedKeepsWaiting(t *testing.T) {
	r := newJobRig(t, Limits{})
	rules := StartRules{KeepWaiting: true, OrderOnly: true}
	first := r.sbatch(1, rules)
	stuck := r.sbatch(2, rules, Need{Job: first})
	last := r.sbatch(1, rules, Need{Job: stuck, Any: true})
	r.runTask(r.firstTask(first), 1)
	r.advanceJobs()
	r.ok(CmdRerunJob, RerunJob{ID: first, Steps: []int{0}})
	r.runTask(r.firstTask(first), 0)
	if r.firstTask(stuck)+r.firstTask(last) != 0 || FindJobTask(r.s, StepRef{Job: first}, 0).Restarts != 1 {
		t.Fatalf("got %+v and %+v", r.job(stuck), r.job(last))
	}
	r.ok(CmdCancelElements, CancelElements{ID: stuck, Positions: []int{0, 1}})
	if r.firstTask(last) == 0 {
		t.Error("cancelling every element did not end the wait")
	}
}

func TestSingletonsRunOneAtATime(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("not-slurm", 1))})
	var jobs []JobID
	for range 4 {
		jobs = append(jobs, r.sbatch(1, StartRules{Singleton: true}))
	}
	r.ok(CmdCancelJob, JobRef{jobs[1]})
	first := r.firstTask(jobs[0])
	r.assign(first, 1, "w")
	r.ok(CmdCancelJob, JobRef{jobs[0]})
	if first == 0 || r.firstTask(jobs[2]) != 0 {
		t.Fatal("the first did not start, or the third did while it was stopping")
	}
	r.report(first, 1, "w", AttemptResult{Reason: EndCancelled})
	r.advanceJobs()
	r.ok(CmdRerunJob, RerunJob{ID: jobs[0], Steps: []int{0}})
	restart := len(r.log)
	for _, next := range []JobID{jobs[2], jobs[0], jobs[3]} {
		if queued := r.advanceJobs(); len(queued) != 2 {
			t.Fatalf("%d tasks are queued at the turn of %s", len(queued), next)
		}
		r.runTask(r.firstTask(next), 0)
	}
	replay(t, r, restart)
}

func TestRequeueHoldsUnlessCancelled(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.firstTask(r.sbatch(1, StartRules{}))
	r.assign(id, 1, "w")
	r.report(id, 1, "w", AttemptResult{Reason: EndRequeued})
	r.assign(id, 2, "w")
	r.ok(CmdRequeueTasks, RequeueTasks{1, []TaskID{id}})
	restart := len(r.log)
	if recalls := r.s.Recalls("w"); len(recalls) != 1 || !recalls[0].Requeue {
		t.Errorf("the worker is asked for %+v", recalls)
	}
	r.report(id, 2, "w", AttemptResult{Reason: EndExit})
	if v := r.task(id); v.State != Queued || v.Failures+v.Lost > 0 || Restarts(r.s, v) != 2 {
		t.Fatalf("got %+v", v)
	}
	r.assign(id, 3, "w")
	r.ok(CmdCancelJob, JobRef{1})
	r.report(id, 3, "w", AttemptResult{Reason: EndRequeued})
	if got := r.do(CmdRequeueTasks, RequeueTasks{1, []TaskID{id}}); got.Code != CodeConflict || r.task(id).State != Cancelled {
		t.Errorf("got %+v for %+v", got, r.task(id))
	}
	replay(t, r, restart)
	r.record("requeue")
}

func TestRequeueLoopSlowsDown(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.firstTask(r.sbatch(1, StartRules{}))
	pauses := map[uint32]time.Duration{1: 0, 3: 4 * time.Millisecond, 11: 1024 * time.Millisecond, 18: 2 * time.Minute, 80: 2 * time.Minute}
	for attempt := uint32(1); attempt <= 80; attempt++ {
		if !r.assign(id, attempt, "w") {
			t.Fatalf("attempt %d cannot start: %+v", attempt, r.task(id))
		}
		r.report(id, attempt, "w", AttemptResult{Reason: EndRequeued})
		pause := max(0, r.task(id).RetryAt-r.s.Now())
		if want, listed := pauses[attempt]; listed && time.Duration(pause) != want {
			t.Errorf("after requeue %d it waits for %v, want %v", attempt, time.Duration(pause), want)
		}
		r.now += pause
		r.ok(CmdTick, nil)
	}
	if kept := len(PastAttempts(r.s, id)); kept > maxPastAttempts {
		t.Errorf("%d attempts are on record", kept)
	}
}

func TestPreemptionEndsAJobThatRunsOnce(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: r.slurmPlan(1, func(_ *StepPlan, s *Spec) { s.Shape.Preemptible, s.Shape.OnLost = true, OnLostFail })})
	r.assign(1, 1, "w")
	refused := r.do(CmdRequeueTasks, RequeueTasks{1, []TaskID{1}})
	r.report(1, 1, "w", AttemptResult{Reason: EndPreempted})
	restart := len(r.log)
	r.advanceJobs()
	if v := r.task(1); refused.Code != CodeInvalid || v.State != Failed || v.EndReason != EndPreempted {
		t.Errorf("got %+v and %+v", refused, v)
	}
	replay(t, r, restart)
}

func TestSlurmElementsLeaveTheScriptToTheirJob(t *testing.T) {
	r := newJobRig(t, Limits{})
	large := strings.Repeat("x", 4096)
	plan := r.slurmPlan(2, func(_ *StepPlan, s *Spec) {
		s.Env, s.Secrets = []string{"A=" + large}, []Secret{{"slurm.0", []byte(large)}}
	})
	plan.Name = "align"
	r.ok(CmdSubmitJob, SubmitJob{Plan: plan})
	if spec := r.task(2).SpecBytes; len(spec) > 200 || specName(spec) != "align" {
		t.Errorf("got %d bytes, named %q", len(spec), specName(spec))
	}
}

func TestJobLimitKeepsRoomForOthers(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdChangeSettings, ChangeSettings{Set: []Setting{{MaxJobsSetting, "200"}}})
	plan := r.slurmPlan(1, nil)
	fill := func(owner string) (accepted int) {
		for range 300 {
			command, _ := NewCommand(CmdSubmitJob, RequestID{}, owner, SubmitJob{Plan: plan})
			if result := r.batch(command).Results[0]; result.Code == CodeQueueFull && strings.Contains(result.Detail, MaxJobsSetting) {
				break
			}
			accepted++
		}
		return accepted
	}
	first, other := fill("ada"), fill("bob")
	total := first + other
	for _, owner := range "abcdefghijk" {
		total += fill(string(owner))
	}
	if first != 180 || other != 2 || total != 200 {
		t.Errorf("accepted %d, then %d, and %d in all", first, other, total)
	}
}

func TestAnyOfSeveralLabels(t *testing.T) {
	c := Constraint{Key: "a", Op: AnyExists, Values: []string{"b"}}
	for key, want := range map[string]bool{"a": true, "b": true, "c": false} {
		if got := c.Matches([]Label{{key, "b"}}); got != want {
			t.Errorf("with the label %s: %v", key, got)
		}
	}
}
