package manager

import (
	"testing"

	"holdfast/client"
	"holdfast/fsm"
)

func TestConditionStaysInItsNamespace(t *testing.T) {
	r := newRig(t)
	condition := client.JobCondition{Job: r.submit(t, step("a", nil)).ID.String(), Has: "finished"}
	if _, err := r.needOf(testNamespace, condition); err != nil {
		t.Fatal(err)
	}
	if need, err := r.needOf("other", condition); err == nil {
		t.Errorf("another namespace got %+v", need)
	}
}

func TestConditionDecidesWhetherARetrySpreads(t *testing.T) {
	r := newRig(t)
	source := r.submit(t, step("a", func(s *client.StepSpec) { s.Array = "1-3" }))
	for condition, spreads := range map[client.JobCondition]bool{
		{Has: "succeeded"}: true, {Has: "finished"}: true,
		{Has: "started"}: false, {Has: "failed"}: false, {Has: "succeeded", Index: new(int64(2))}: false,
	} {
		condition.Job = source.ID.String()
		dependent := r.submit(t, step("b", func(s *client.StepSpec) { s.Start = &client.StartRules{After: []client.JobCondition{condition}} }))
		if why := r.whyKept(source, dependent, map[fsm.JobID]bool{source.ID: true}); (why == "") != spreads {
			t.Errorf("%+v: the reason to keep it is %q", condition, why)
		}
	}
}
