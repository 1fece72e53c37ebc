package taskspec

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

func TestOnLostIsReturnedOnlyIfItWasGiven(t *testing.T) {
	for _, given := range []string{"", "retry", "fail"} {
		spec := Convert(&client.TaskSpec{Command: []string{"true"}, OnLost: given}, &problem.Faults{})
		if shown := Show(&spec).OnLost; shown != given || spec.Shape.RetryChosen != (given == "retry") {
			t.Errorf("%q is shown as %q, from %+v", given, shown, spec.Shape)
		}
	}
}

func TestFatalLossSaysHowToRunAgain(t *testing.T) {
	writer, err := fsm.Marshal(fsm.Spec{Mounts: []fsm.Mount{{Source: "/lab", Writable: true}}})
	if err != nil {
		t.Fatal(err)
	}
	for want, shape := range map[string]fsm.Shape{
		"then submit it again. With --on-lost retry": {},
		"then run 'holdfast job retry j7'":           {Step: fsm.StepRef{Job: 7}},
		"it has --on-lost fail":                      {OnLost: fsm.OnLostFail},
	} {
		for _, reason := range []fsm.EndReason{fsm.EndLost, fsm.EndShutdown} {
			result := &fsm.AttemptResult{Reason: reason, Message: "the cause"}
			got := ResultOf(&fsm.TaskView{State: fsm.Failed, EndReason: fsm.EndLost, Lost: 1, Shape: &shape, SpecBytes: writer, Result: result})
			if got.Reason != "lost" || !strings.HasPrefix(got.Message, "the cause; ") || !strings.Contains(got.Message, want) {
				t.Errorf("after %s: %+v, want %q", reason, got, want)
			}
		}
	}
}
