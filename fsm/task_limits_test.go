package fsm

import "testing"

func (r *rig) submitSpec(s Shape) TaskID {
	encoded, _ := Marshal(Spec{Command: []string{"true"}, Shape: s})
	return r.ok(CmdSubmit, Submit{Tasks: []Submission{{Shape: s, Spec: encoded}}}).First
}

func TestTaskKilledForMemoryGetsTwiceAsMuch(t *testing.T) {
	for quota, want := range map[int64][]uint64{0: {100, 200, 400, 500}, 300 << 20: {100, 200, 300}} {
		r := newJobRig(t, Limits{})
		r.ok(CmdPutNamespace, PutNamespace{Name: "ml", Quota: Quota{MemoryBytes: quota}})
		shape := Shape{Namespace: "ml", MemoryBytes: 100 << 20, RetryMemoryBytes: 500 << 20}
		id, other := r.submitSpec(shape), r.submitSpec(shape)
		for i, mib := range want {
			attempt := uint32(i + 1)
			if !r.assign(id, attempt, "w") || r.s.NamespaceUsage("ml").MemoryBytes != int64(mib<<20) {
				t.Fatalf("attempt %d has %+v, want %d MiB", attempt, r.s.NamespaceUsage("ml"), mib)
			}
			r.report(id, attempt, "w", AttemptResult{Reason: EndOutOfMemory})
		}
		if v := r.task(id); v.State != Failed || v.EndReason != EndOutOfMemory || v.Failures != 1 {
			t.Errorf("at the most memory: %+v", v)
		}
		r.runOn(other, "w", 1)
		if v := r.task(other); v.State != Failed || v.Shape.MemoryBytes != 100<<20 {
			t.Errorf("after another failure: %+v", v)
		}
		replay(t, r, len(r.log)-4)
	}
}

func TestLimitsChangeOnlyBeforeTheStart(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: Quota{MemoryBytes: 1 << 30}})
	step := r.step("a", 3)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{CPUMillis: 100, MemoryBytes: 1 << 20}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.assign(1, 1, "w")
	more, tooMuch := TaskLimits{CPUMillis: 200, MemoryBytes: 2 << 20}, TaskLimits{MemoryBytes: 2 << 30}
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Limits: more})
	r.ok(CmdUpdateTask, UpdateTask{ID: 3, Priority: new(uint8(90))})
	for want, got := range map[Code][]Result{
		CodeConflict: {r.do(CmdUpdateTask, UpdateTask{ID: 1, Limits: more})},
		CodeInvalid:  {r.do(CmdUpdateTask, UpdateTask{ID: 2, Limits: tooMuch}), r.do(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Limits: tooMuch})},
	} {
		for _, result := range got {
			if result.Code != want {
				t.Errorf("got %+v, want %s", result, want)
			}
		}
	}
	if first := r.s.PlanView(1, 1).Classes[0].Tasks[0].ID; first != 3 {
		t.Errorf("task %s is first in the queue", first)
	}
	r.assign(2, 1, "w")
	r.wantUsage(DefaultNamespace, NamespaceUsage{Queued: 1, Running: 2, CPUMillis: 300, MemoryBytes: 3 << 20})
}

func TestHeldJobStartsNothing(t *testing.T) {
	r := newJobRig(t, Limits{})
	step := r.step("a", 2)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{RetryLimit: 1}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(step)})
	r.assign(1, 1, "w")
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(true)})
	r.report(1, 1, "w", AttemptResult{Reason: EndExit, ExitCode: 1})
	other := r.submit(Shape{})
	if classes := r.s.PlanView(10, 10).Classes; len(classes) != 1 || len(classes[0].Tasks) != 1 || classes[0].Tasks[0].ID != other {
		t.Fatalf("the scheduler sees %+v", classes)
	}
	if r.assign(1, 2, "w") || r.assign(2, 1, "w") {
		t.Fatal("a held task has started")
	}
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0}, Held: new(false)})
	r.runOn(1, "w", 0)
	r.runOn(other+1, "w", 0)
	replay(t, r, len(r.log)-6)
}

func TestRetryAsksForNoMoreMemoryThanANodeHas(t *testing.T) {
	r := newJobRig(t, Limits{})
	id := r.submitSpec(Shape{MemoryBytes: 3 << 30, RetryMemoryBytes: 64 << 30})
	for attempt := uint32(1); attempt <= 2; attempt++ {
		if !r.assign(id, attempt, "w") {
			t.Fatalf("attempt %d does not fit: %+v", attempt, r.task(id).Shape)
		}
		r.report(id, attempt, "w", AttemptResult{Reason: EndOutOfMemory})
	}
	if v := r.task(id); v.State != Failed || v.Shape.MemoryBytes != 4<<30 {
		t.Errorf("it is %s with %d bytes", v.State, v.Shape.MemoryBytes)
	}
}

func TestReleaseReachesAStepThatEndedWhileHeld(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1), r.step("b", 1))})
	r.assign(1, 1, "w")
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{0, 1}, Held: new(true)})
	r.report(1, 1, "w", AttemptResult{Reason: EndExit})
	r.advanceJobs()
	r.ok(CmdUpdateJob, UpdateJob{ID: 1, Steps: []int{1}, Held: new(false)})
	if r.job(1).Plan.Steps[0].Template().Shape.Held {
		t.Error("a retry of the first step would be held")
	}
}
