package scheduler

import (
	"slices"
	"testing"

	"holdfast/fsm"
)

// avoiding is a state in which some tasks avoid some nodes.
type avoiding struct {
	details
	nodes map[fsm.TaskID][]fsm.NodeID
}

func (a avoiding) NodesToAvoid(id fsm.TaskID, _ int64) []fsm.NodeID { return a.nodes[id] }

func TestTaskWaitsForAnotherWorkerAndLetsOthersPass(t *testing.T) {
	past := newHistory(nil, nil)
	past.state = avoiding{fsm.New(fsm.Limits{}), map[fsm.TaskID][]fsm.NodeID{1: {"idle"}, 2: {"idle"}}}
	view := fsm.PlanView{
		Workers: []fsm.WorkerView{
			{ID: "busy", FreeCPUMillis: 1000, TotalCPUMillis: 4000, FreeMemoryBytes: 1, TotalMemoryBytes: 1, FreeSlots: 9},
			{ID: "idle", FreeCPUMillis: 4000, TotalCPUMillis: 4000, FreeMemoryBytes: 1, TotalMemoryBytes: 1, FreeSlots: 9},
		},
		Classes: []fsm.ClassView{{Shape: &fsm.Shape{CPUMillis: 1000}, Tasks: []fsm.QueuedTask{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}},
	}
	round := past.round(view, Bounds{Tasks: 64, Classes: 64}, nil)
	want := []fsm.Assignment{{Task: 1, Node: "busy"}, {Task: 3, Node: "idle"}, {Task: 4, Node: "idle"}}
	if !slices.Equal(round.plan, want) || round.validFor != avoidRecheck {
		t.Errorf("plan %v, valid for %v", round.plan, round.validFor)
	}
}
