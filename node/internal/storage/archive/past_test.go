package archive

import (
	"slices"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

// guards P11, P14
func TestEarlierAttemptsAreArchivedFromTheirLevel(t *testing.T) {
	log := strings.Repeat("a", 64)
	for level, want := range map[uint32]int{fsm.PastAttemptsLevel - 1: 0, fsm.PastAttemptsLevel: 1} {
		state := statetest.NewAt(t, level)
		state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{ID: statetest.NodeID, Addr: "n:1", CPUMillis: 1000, MemoryBytes: 1 << 30, Incarnation: 1, FeatureLevel: level}})
		spec := fsm.Spec{Command: []string{"true"}, Resume: true, Shape: fsm.Shape{Preemptible: true}}
		encoded, _ := fsm.Marshal(spec)
		id := state.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: encoded}}}).First
		for i, reason := range []fsm.EndReason{fsm.EndPreempted, fsm.EndExit} {
			report := fsm.AttemptReport{Task: id, Attempt: uint32(i + 1), Result: fsm.AttemptResult{Reason: reason}}
			state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: id, Attempt: report.Attempt, Node: statetest.NodeID}}})
			state.Must(fsm.CmdReport, fsm.Report{Node: statetest.NodeID, Incarnation: 1, Reports: []fsm.AttemptReport{report}})
		}
		state.Must(fsm.CmdSetTaskFiles, fsm.SetTaskFiles{Put: []fsm.TaskFiles{{Namespace: fsm.DefaultNamespace, Task: id, Attempt: 1, Logs: log, Earlier: true}}})

		records := planSegments(state.State, state.List(fsm.Filter{}))[0]
		data, _ := fsm.Marshal(records)
		read, err := decodeSegment(fsm.DefaultNamespace, data)
		if err != nil {
			t.Fatal(err)
		}
		holdsLog := slices.Contains(groupsOf(records)[0].Blobs, log)
		if got := read[id]; len(got.View().Past) != want || len(got.EarlierLogs) != want || holdsLog != (want == 1) {
			t.Errorf("level %d: %+v; the segment holds the log: %v", level, got, holdsLog)
		}
	}
}
