package fsm

import (
	"slices"
	"testing"
)

func TestUnmetNeeds(t *testing.T) {
	r := newJobRig(t, Limits{})
	failed, tolerated, unfinished := r.submit(Shape{}), r.submit(Shape{}), r.submit(Shape{})
	needs := []Need{{Task: failed}, {Task: tolerated, Any: true}, {Task: unfinished}}
	r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1, needs...))})
	r.runTask(tolerated, 1)
	r.runTask(failed, 1)
	if unmet := r.s.UnmetNeeds(new(r.job(1)), 0); unmet != nil {
		t.Errorf("before the step has ended: %+v", unmet)
	}
	r.advanceJobs()
	if unmet := r.s.UnmetNeeds(new(r.job(1)), 0); !slices.Equal(unmet, []UnmetNeed{{needs[0], Failed}}) {
		t.Errorf("after its cancellation: %+v", unmet)
	}
}
