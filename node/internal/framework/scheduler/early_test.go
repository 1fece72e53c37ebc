package scheduler

import (
	"testing"
	"time"

	"holdfast/fsm"
)

// oneStep is a state in which all tasks have the same shape.
type oneStep struct {
	details
	shape *fsm.Shape
}

func (s oneStep) Task(id fsm.TaskID) (*fsm.TaskView, bool) {
	return &fsm.TaskView{ID: id, Shape: s.shape}, true
}

func TestReportsBringEarlyTasksOnlyWhileNothingElseWaits(t *testing.T) {
	array := fsm.ClassView{Shape: &fsm.Shape{Step: fsm.StepRef{Job: 1}}}
	other := fsm.ClassView{Shape: &fsm.Shape{}}
	for _, c := range []struct {
		name string
		view fsm.PlanView
		want bool
	}{
		{"nothing", fsm.PlanView{}, true},
		{"another line", fsm.PlanView{Classes: []fsm.ClassView{other}}, false},
		{"a line over its quota", fsm.PlanView{OverQuota: []fsm.ClassView{other}}, false},
		{"a line that the worker cannot run", fsm.PlanView{Classes: []fsm.ClassView{{Shape: &fsm.Shape{CPUMillis: 9000}}}}, true},
		{"a held line", fsm.PlanView{OverQuota: []fsm.ClassView{{Shape: &fsm.Shape{Held: true}}}}, true},
		{"a line over another quota", fsm.PlanView{OverQuota: []fsm.ClassView{{Shape: &fsm.Shape{Namespace: "b"}}}}, true},
		{"a claim", fsm.PlanView{Claims: []fsm.ClaimView{{}}}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.view.Workers = []fsm.WorkerView{{ID: "n", TotalCPUMillis: 1000}}
			c.view.Classes = append(c.view.Classes, array)
			e := newEarlyPlanner(oneStep{shape: array.Shape})
			e.look(c.view, nil)

			report := fsm.Report{Node: "n"}
			for id := fsm.TaskID(1); id <= leastStreak; id++ {
				result := fsm.AttemptResult{Reason: fsm.EndExit, WallTime: time.Millisecond}
				report.Reports = append(report.Reports, fsm.AttemptReport{Task: id, Attempt: 1, Next: id + 1, Result: result})
			}
			if command, got := e.plan([]*ends{{report: report}}, &planner{}); got != c.want {
				t.Errorf("it plans %+v, want early tasks: %t", command, c.want)
			}
		})
	}
}
