package taskspec

import (
	"testing"

	"holdfast/fsm"
)

func TestResultWarnsOfResumingAfterMemoryKill(t *testing.T) {
	for _, c := range []struct {
		name    string
		resume  bool
		earlier fsm.EndReason
		state   fsm.TaskState
		want    string
	}{
		{"resumed after a kill", true, fsm.EndOutOfMemory, fsm.Succeeded, memoryKillWarning},
		{"started over", false, fsm.EndOutOfMemory, fsm.Succeeded, ""},
		{"resumed after a timeout", true, fsm.EndTimeout, fsm.Succeeded, ""},
		{"failed", true, fsm.EndOutOfMemory, fsm.Failed, ""},
	} {
		spec, err := fsm.Marshal(&fsm.Spec{Resume: c.resume})
		if err != nil {
			t.Fatal(err)
		}
		view := &fsm.TaskView{
			State: c.state, Attempt: 2, Shape: &fsm.Shape{}, SpecBytes: spec,
			EndReason: fsm.EndExit, Result: &fsm.AttemptResult{Reason: fsm.EndExit},
			Past: []fsm.PastAttempt{{Attempt: 1, Result: fsm.PastOutcome{Reason: c.earlier}}},
		}
		if got := ResultOf(view).Message; got != c.want {
			t.Errorf("%s: the message is %q, want %q", c.name, got, c.want)
		}
	}
}
