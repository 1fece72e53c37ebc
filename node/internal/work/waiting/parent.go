package waiting

import (
	"fmt"

	"holdfast/client"
	"holdfast/fsm"
)

// addParent names a running parent, which may wait for this task while it holds what the task needs.
func addParent(state *fsm.State, task *fsm.TaskView, why *client.WaitReason) {
	for _, label := range task.Shape.Labels {
		if label.Key != client.ParentLabel || why.Is(client.WaitTurn) {
			continue
		}
		id, _ := fsm.ParseTaskID(label.Value) // no task has the ID 0
		if parent, ok := state.Task(id); ok && parent.State == fsm.Running && parent.Owner == task.Owner {
			why.Text += fmt.Sprintf("; task %s, which submitted it, still runs and may hold what it needs", id)
		}
	}
}
