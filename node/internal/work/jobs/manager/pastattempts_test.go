package manager

import (
	"testing"
	"time"

	"holdfast/fsm"
)

func TestUsageCountsEveryAttempt(t *testing.T) {
	const mib = 1 << 20
	encoded, err := fsm.Marshal(fsm.Spec{Resume: true, Shape: fsm.Shape{MemoryBytes: 2048 * mib}})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		first              fsm.PastOutcome // zero if it is not on record
		largest, suggested int64
	}{
		"preempted":     {fsm.PastOutcome{Reason: fsm.EndPreempted, MemoryPeakBytes: 600 * mib}, 600, 768},
		"killed":        {fsm.PastOutcome{Reason: fsm.EndOutOfMemory, MemoryPeakBytes: 2048 * mib, Reached: fsm.ReachedMemory}, 2048, 0},
		"out of space":  {fsm.PastOutcome{Reason: fsm.EndExit, Reached: fsm.ReachedSpace}, 10, 0},
		"not on record": {fsm.PastOutcome{}, 10, 0},
	} {
		task := &fsm.TaskView{
			State: fsm.Succeeded, Attempt: 2, Failures: 1, Shape: &fsm.Shape{}, SpecBytes: encoded, Result: &fsm.AttemptResult{MemoryPeakBytes: 10 * mib},
		}
		if c.first.Reason != fsm.EndNone {
			task.Past = []fsm.PastAttempt{{Attempt: 1, Result: c.first}}
		}
		var meter stepMeter
		meter.add(task)
		if got := meter.usage(&fsm.StepPlan{Spec: encoded}, true); got.MaxMemoryBytes != c.largest*mib || got.SuggestedMemoryBytes != c.suggested*mib {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTimelineDrawsPastAttemptsOnTheirNodes(t *testing.T) {
	at := func(seconds int64) int64 { return int64(time.Hour) + seconds*int64(time.Second) }
	preempted := func(attempt uint32, node fsm.NodeID, from int64) fsm.PastAttempt {
		outcome := fsm.PastOutcome{Reason: fsm.EndPreempted, WallTime: 10 * time.Second, StoreTime: time.Second}
		return fsm.PastAttempt{Attempt: attempt, Node: node, StartedAt: at(from), EndedAt: at(from + 10), Result: outcome}
	}
	line := newTimeline(at(0), at(timelineIntervals))
	line.add("a", &fsm.TaskView{
		State: fsm.Succeeded, Attempt: 3, Node: "x", SubmittedAt: at(0), StartedAt: at(50), FinishedAt: at(60),
		Past: []fsm.PastAttempt{preempted(1, "y", 10), preempted(2, "x", 30)},
	})
	line.add("a", &fsm.TaskView{ // it was cancelled in the queue
		State: fsm.Cancelled, Attempt: 1, Node: "y", SubmittedAt: at(70), StartedAt: at(70), FinishedAt: at(90), Past: []fsm.PastAttempt{preempted(1, "y", 70)},
	})
	shown := line.show()
	y, x := shown.Nodes[0], shown.Nodes[1]
	for interval, want := range map[int][4]float64{
		5: {1, 0, 0, 0}, 15: {0, 1, 0, 0}, 19: {0, 0, 1, 0}, 25: {1, 0, 0, 0}, 35: {0, 0, 0, 1}, 45: {1, 0, 0, 0}, 55: {0, 0, 0, 1},
		65: {}, 75: {0, 1, 0, 0}, 85: {1, 0, 0, 0}, 95: {},
	} {
		if got := [4]float64{shown.Waiting[interval], y.Running[interval], y.Transferring[interval], x.Running[interval]}; got != want {
			t.Errorf("interval %d has %v, want %v", interval, got, want)
		}
	}
	if x.Tasks != 1 || y.Tasks != 2 || shown.Steps[0].Tasks != 2 {
		t.Errorf("x has %d tasks, y %d and the step %d", x.Tasks, y.Tasks, shown.Steps[0].Tasks)
	}
}
