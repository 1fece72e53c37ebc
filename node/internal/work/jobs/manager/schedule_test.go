package manager

import (
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

func TestScheduleFollowsTheLongestTimeout(t *testing.T) {
	for _, later := range []time.Duration{0, 24 * time.Hour, 100 * time.Hour} {
		r := newRig(t)
		limit := func(most time.Duration) {
			r.state.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: fsm.DefaultNamespace, Update: true, Quota: fsm.Quota{MaxTimeout: most}})
		}
		limit(72 * time.Hour)
		timed := step("timed", func(s *client.StepSpec) { s.Timeouts.Run = client.Duration(time.Hour) })
		plan, err := r.schedulePlan(t.Context(), r.caller, &client.JobSpec{Steps: []client.StepSpec{step("plain", nil), timed}})
		if err != nil {
			t.Fatal(err)
		}
		r.state.Must(fsm.CmdCreateSchedule, fsm.Schedule{Name: "nightly", Plan: *plan, Rules: fsm.ScheduleRules{Overlap: fsm.OverlapAllow}})
		limit(later)
		row, _ := fsm.Schedules.Get(r.Host.State, fsm.DefaultNamespace+"/nightly")
		tick := r.state.Must(fsm.CmdRunSchedule, row.Ref())
		j, _ := fsm.Jobs.Get(r.Host.State, fsm.JobID(tick.First).Key())
		for i, want := range []time.Duration{later, time.Hour} {
			if got := j.Plan.Steps[i].Template().Shape.RunTimeout; got != want {
				t.Errorf("under a limit of %v, step %s has the timeout %v", later, j.Plan.Steps[i].Name, got)
			}
		}
	}
}
