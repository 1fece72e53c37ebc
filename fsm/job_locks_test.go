package fsm

import (
	"strings"
	"testing"
	"time"
)

func (r *rig) wantLocked(kind CommandType, body any) {
	r.t.Helper()
	if got := r.do(kind, body); got.Code != CodeForbidden || !strings.Contains(got.Detail, "olga has locked") {
		r.t.Fatalf("%+v: %+v", body, got)
	}
}

func TestOnlyAnOperatorUndoesALockedChange(t *testing.T) {
	first := []int{0}
	for field, c := range map[string]struct{ locked, undone UpdateJob }{
		lockHeld:        {UpdateJob{Held: new(true)}, UpdateJob{Held: new(false)}},
		lockTimeout:     {UpdateJob{RunTimeout: time.Hour}, UpdateJob{RunTimeout: 2 * time.Hour}},
		lockPriority:    {UpdateJob{Priority: new(uint8(1))}, UpdateJob{Priority: new(uint8(2))}},
		lockMaxParallel: {UpdateJob{MaxParallel: new(1)}, UpdateJob{MaxParallel: new(0)}},
		lockLostAfter:   {UpdateJob{LostAfter: time.Minute}, UpdateJob{LostAfter: time.Hour}},
		lockCPUs:        {UpdateJob{Limits: TaskLimits{CPUMillis: 100}}, UpdateJob{Limits: TaskLimits{CPUMillis: 200}}},
		lockMemory:      {UpdateJob{Limits: TaskLimits{MemoryBytes: 1 << 26}}, UpdateJob{Limits: TaskLimits{MemoryBytes: 1 << 27}}},
		lockDisk:        {UpdateJob{Limits: TaskLimits{DiskBytes: 1 << 26}}, UpdateJob{Limits: TaskLimits{DiskBytes: 1 << 27}}},
		lockDevices:     {UpdateJob{Limits: TaskLimits{Devices: "gpu=1"}}, UpdateJob{Limits: TaskLimits{Devices: "gpu=2"}}},
	} {
		t.Run(field, func(t *testing.T) {
			r := newJobRig(t, Limits{})
			r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 2), r.step("b", 2))})
			update := func(u UpdateJob, steps []int, operator, lock bool) UpdateJob {
				u.ID, u.Steps, u.Operator, u.Lock = 1, steps, operator, lock
				return u
			}
			r.as("olga", CmdUpdateJob, update(c.locked, first, true, true))
			r.ok(CmdUpdateJob, update(c.locked, first, false, false)) // repeating it undoes nothing
			r.ok(CmdUpdateJob, update(c.undone, []int{1}, false, false))
			r.wantLocked(CmdUpdateJob, update(c.undone, []int{0, 1}, false, false))
			cut := len(r.log)
			r.ok(CmdUpdateJob, update(c.undone, first, true, false))
			r.ok(CmdUpdateJob, update(c.locked, first, false, false))
			if locks := r.job(1).Locks; len(locks) > 0 {
				t.Errorf("after an operator's change: %+v", locks)
			}
			replay(t, r, cut)
		})
	}
}

func TestLocksBindTasksAndRetries(t *testing.T) {
	r := newJobRig(t, Limits{})
	shape := Shape{MemoryBytes: 1 << 26, RetryMemoryBytes: 1 << 30}
	r.ok(CmdSubmitJob, SubmitJob{Plan: r.planOfSpec(Spec{Command: []string{"true"}, Shape: shape})})
	r.as("olga", CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, RunTimeout: time.Hour, Limits: TaskLimits{MemoryBytes: 1 << 26}, Operator: true, Lock: true})
	r.wantLocked(CmdUpdateTask, UpdateTask{ID: 1, RunTimeout: 2 * time.Hour})
	r.ok(CmdUpdateTask, UpdateTask{ID: 1, Priority: new(uint8(3))})
	r.ok(CmdUpdateTask, UpdateTask{ID: 1, RunTimeout: 2 * time.Hour, Operator: true})

	r.attemptOn(1, AttemptResult{Reason: EndOutOfMemory})
	r.advanceJobs()
	if v := r.task(1); v.State != Failed {
		t.Fatalf("its locked memory has grown: %+v", v.Shape)
	}
	shape.RunTimeout = 2 * time.Hour
	longer := [][]byte{r.planOfSpec(Spec{Command: []string{"true"}, Shape: shape}).Steps[0].Spec}
	r.wantLocked(CmdRerunJob, RerunJob{ID: 1, Unsuccessful: true, Specs: longer})
	r.ok(CmdRerunJob, RerunJob{ID: 1, Unsuccessful: true, Specs: longer, Operator: true})
	r.wantLocked(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, RunTimeout: 3 * time.Hour})
}

func TestLockedHoldOutlastsItsStep(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1), r.step("b", 1))})
	r.assign(1, 1, "w")
	r.as("olga", CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true), Operator: true, Lock: true})
	r.report(1, 1, "w", AttemptResult{Reason: EndExit, ExitCode: 1})
	r.advanceJobs()
	for _, operator := range []bool{false, true} {
		r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0, 1}, Held: new(false), Operator: operator})
		j := r.job(1)
		if held := j.Plan.Steps[0].Template().Shape.Held; held == operator || held != (len(j.Locks) == 1) {
			t.Errorf("released with operator=%t: held %t, locks %+v", operator, held, j.Locks)
		}
	}
}

func TestScheduleIsHeldToALaterMaxTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: time.Minute, 2 * time.Hour: 0} {
		r := newJobRig(t, Limits{})
		plan := r.planOfSpec(Spec{Command: []string{"true"}, Shape: Shape{RunTimeout: timeout}})
		r.ok(CmdCreateSchedule, Schedule{Name: "nightly", Plan: plan, Rules: ScheduleRules{Overlap: OverlapAllow}, NextAt: epoch})
		r.setQuota(DefaultNamespace, Quota{MaxTimeout: time.Hour})
		r.fireNightly("")
		s := r.nightly()
		run := r.do(CmdRunSchedule, s.Ref())
		queued := r.advanceJobs()
		if want == 0 {
			if len(queued) > 0 || run.Code != CodeInvalid || s.FailedTicks != 1 || !strings.Contains(s.Skipped, "at most 1h") {
				t.Errorf("with %v: %d tasks, %+v, %+v", timeout, len(queued), run, s)
			}
		} else if len(queued) != 2 || queued[0].Shape.RunTimeout != want || queued[1].Shape.RunTimeout != want {
			t.Errorf("with %v: %+v", timeout, queued)
		}
	}
}
