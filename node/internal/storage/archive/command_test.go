package archive

import (
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

// guards P11, P14
func TestCommandIsArchivedFromItsLevel(t *testing.T) {
	for level, want := range map[uint32]fsm.TaskState{fsm.CommandRecordLevel - 1: 0, fsm.CommandRecordLevel: fsm.Cancelled} {
		state := statetest.NewAt(t, level)
		shape := fsm.Shape{CPUMillis: 500, MemoryBytes: 64 << 20}
		spec, _ := fsm.Marshal(fsm.Spec{Workspace: "w", Durable: true, OneCommand: true, Shape: shape})
		create := fsm.CreateWorkspace{Name: "w", Owner: "local:ann", Task: fsm.Submission{Shape: shape.Bursting(), Spec: spec}}
		id := state.Must(fsm.CmdStartWorkspace, fsm.StartWorkspace{Create: create}).First
		state.Must(fsm.CmdDeleteWorkspace, fsm.DeleteWorkspace{Namespace: fsm.DefaultNamespace, Name: "w"})

		data, _ := fsm.Marshal(planSegments(state.State, state.List(fsm.Filter{}))[0])
		read, err := decodeSegment(fsm.DefaultNamespace, data)
		if err != nil || read[id].Command.State != want {
			t.Errorf("level %d: %+v, %v", level, read[id], err)
		}
	}
}
