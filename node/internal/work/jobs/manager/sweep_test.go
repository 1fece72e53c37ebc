package manager

import (
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/work/jobs"
)

func TestSweepIsMarkedFromItsLevel(t *testing.T) {
	for _, c := range []struct {
		level       uint32
		sweep, want bool
	}{{fsm.SweepLevel, true, true}, {fsm.SweepLevel, false, false}, {fsm.SweepLevel - 1, true, false}} {
		r, ctx := newRig(t), t.Context()
		r.Host.State = statetest.NewAt(t, c.level).Host().State
		if c.sweep {
			ctx = jobs.AsSweep(ctx)
		}
		plan, err := r.Plan(ctx, r.caller, &client.JobSpec{Steps: []client.StepSpec{step("a", nil)}}, "")
		if err != nil {
			t.Fatal(err)
		}
		if shape := plan.Steps[0].Template().Shape; shape.Sweep != c.want || shape.Priority != fsm.DefaultPriority {
			t.Errorf("%+v: got %+v", c, shape)
		}
	}
}
