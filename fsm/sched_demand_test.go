package fsm

import "testing"

func TestDemandCountsWhatNodesWouldStart(t *testing.T) {
	array := func(size, parallel int, shape Shape, needs ...Need) StepPlan {
		shape.CPUMillis = 1000
		raw, _ := Marshal(Spec{Shape: shape})
		return StepPlan{Name: string(rune('a' + len(needs))), Spec: raw, Needs: needs, Array: []IndexRange{{Count: size, Stride: 1}}, MaxParallel: parallel}
	}
	for name, c := range map[string]struct {
		steps         []StepPlan
		quota         Quota
		waiting, held int // while one task runs
	}{
		"tasks that are not created yet": {steps: []StepPlan{array(100_000, 0, Shape{})}, waiting: 99_999},
		"max_parallel":                   {steps: []StepPlan{array(100_000, 2000, Shape{})}, waiting: 1999},
		"max_parallel of batches":        {steps: []StepPlan{array(100_000, 30, Shape{BatchSize: 100})}, waiting: 29},
		"a quota":                        {steps: []StepPlan{array(100_000, 0, Shape{})}, quota: Quota{CPUMillis: 10_000}, waiting: 9, held: 99_990},
		"a dependency":                   {steps: []StepPlan{array(5, 0, Shape{}), array(100, 0, Shape{}, Need{Step: 0})}, waiting: 4},
		"a dependency for each element":  {steps: []StepPlan{array(5, 0, Shape{}), array(5, 0, Shape{}, Need{Step: 0, Each: true})}, waiting: 4},
	} {
		r := newJobRig(t, Limits{})
		r.ok(CmdPutNamespace, PutNamespace{Name: DefaultNamespace, Update: true, Quota: c.quota})
		r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(c.steps...)})
		if !r.assign(r.advanceJobs()[0].ID, 1, "w") {
			t.Fatalf("%s: no task runs", name)
		}
		waiting, held := 0, 0
		for _, d := range r.s.Demand() {
			waiting += d.Tasks
			held += d.HeldByQuota
		}
		if waiting != c.waiting || held != c.held {
			t.Errorf("%s: %d wait and %d are held, want %d and %d", name, waiting, held, c.waiting, c.held)
		}
	}
}
