package control

import (
	"testing"

	"holdfast/fsm"
)

func TestWhenADrainMovesACommand(t *testing.T) {
	for name, c := range map[string]struct {
		draining bool
		moveAt   int64
		command  fsm.TaskState
		want     Step
	}{
		"no drain":               {false, 0, fsm.Failed, StepNone},
		"no command":             {true, 0, 0, StepRelocate},
		"about to start":         {true, 0, fsm.Queued, StepNone},
		"running":                {true, 0, fsm.Running, StepNone},
		"ended":                  {true, 0, fsm.Failed, StepRelocate},
		"ended before the time":  {true, now + 1, fsm.Failed, StepNone},
		"running until the time": {true, now + 1, fsm.Running, StepNone},
		"running at the time":    {true, now, fsm.Running, StepRelocate},
	} {
		w := assigned(fsm.WorkspaceRecord{Command: fsm.TaskCommand{State: c.command}}, 1, "n1")
		if got := NextStep(w, DrainOf(c.draining, c.moveAt, now), now); got != c.want {
			t.Errorf("%s: got step %d, want %d", name, got, c.want)
		}
	}
}
