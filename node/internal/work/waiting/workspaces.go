package waiting

import (
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/scheduler"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/work/workspace"
)

// This file explains how tasks and workspaces wait for each other's memory.

// forWorkspaces returns nil unless the scheduler holds a task, or one like it, back for workspaces.
func forWorkspaces(state *fsm.State, task *fsm.TaskView, all []scheduler.Reservation) *client.WaitReason {
	const spares = "it waits for other tasks to end, because workspaces on node %s would lose their processes or temporary data to its memory"
	var why *client.WaitReason
	for _, r := range all {
		if !r.Displaces && r.SparesUntil == 0 {
			continue
		}
		node := display.NodeName(state, r.Node)
		switch {
		case r.Task == task.ID && r.Displaces:
			return reason(client.WaitCapacity, node, "it starts on node %s when workspaces there have stopped or gone to sleep", node)
		case r.Task == task.ID:
			return reason(client.WaitCapacity, node, spares+"; it spares them until %s", node, display.Time(r.SparesUntil).Format(time.RFC3339))
		case why == nil && !r.Displaces && standsBehind(state, task, r):
			why = reason(client.WaitCapacity, node, spares, node)
		}
	}
	return why
}

// standsBehind reports whether a task wants the same of a node as another of its owner.
func standsBehind(state *fsm.State, task *fsm.TaskView, r scheduler.Reservation) bool {
	first, known := state.Task(r.Task)
	if !known || first.Owner != task.Owner || task.Shape.Preemptible || first.Shape.Reservation() != task.Shape.Reservation() {
		return false
	}
	w, _ := state.Worker(r.Node)
	return w.Suits(task.Shape)
}

// reservedByWorkspaces returns bytes of a node's memory.
func reservedByWorkspaces(state *fsm.State, node fsm.NodeID) (bytes int64) {
	for _, h := range state.HoldingsOn(node) {
		if h.Shape.IsWorkspace() {
			bytes += h.Shape.Reservation().MemoryBytes
		}
	}
	return bytes
}

// lacksWhatWorkspacesReserve reports whether an ordinary task, or all of a gang, would fit but for the memory that workspaces reserve.
func lacksWhatWorkspacesReserve(state *fsm.State, view fsm.PlanView, shape *fsm.Shape) bool {
	if shape.Preemptible || shape.IsWorkspace() {
		return false
	}
	view.Workers = slices.Clone(view.Workers)
	for i := range view.Workers {
		view.Workers[i].FreeMemoryBytes += reservedByWorkspaces(state, view.Workers[i].ID)
	}
	return scheduler.FitsNow(view, shape)
}

// BehindTasks continues the reason of a workspace if tasks leave it less than some bytes on every node. Otherwise it is empty.
func BehindTasks(state *fsm.State, shape *fsm.Shape, bytes int64) (clause string) {
	for _, w := range state.PlanView(0, 0).Workers {
		if !w.CouldRun(shape) || w.TotalMemoryBytes < bytes {
			continue
		}
		if _, free := w.FreeFor(shape); free >= bytes {
			return ""
		}
		if clause == "" && w.TotalMemoryBytes-reservedByWorkspaces(state, w.ID) >= bytes {
			clause = workspace.ReservedByTasks
		}
	}
	return clause
}
