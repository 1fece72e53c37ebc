package manager

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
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

func TestSuccessorNamesTheLostNodeOfACancelledJob(t *testing.T) {
	for _, rules := range []client.StartRules{{Singleton: true}, {After: []client.JobCondition{{Job: "j1", Has: "finished"}}}} {
		r := newPipelineRig(t)
		first := r.submit(t, step("a", nil))
		next := r.submit(t, step("a", func(s *client.StepSpec) { s.Start = &rules }))
		r.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: 1, Attempt: 1, Node: statetest.NodeID}}})
		r.state.Must(fsm.CmdCancelJob, fsm.JobRef{ID: first.ID})
		reason := func() string { return r.Summary(*r.job(next.ID), nil).Steps[0].WaitingFor.Text }
		if got := reason(); strings.Contains(got, "lost") {
			t.Errorf("%+v, while the node is up: %s", rules, got)
		}
		r.state.Must(fsm.CmdExpireAttempts, fsm.ExpireAttempts{Node: statetest.NodeID, Incarnation: 1, Keep: []fsm.TaskID{1}})
		if got := reason(); !strings.Contains(got, "job j1 may still run on the lost node") {
			t.Errorf("%+v, while the node is lost: %s", rules, got)
		}
	}
}
