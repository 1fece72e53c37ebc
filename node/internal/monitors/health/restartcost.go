package health

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/display"
)

const (
	// restartCostLife lets an operator reboot several hosts before looking at the status.
	restartCostLife  = time.Hour
	maxRestartedWork = 100
)

// restartCost returns the work that nodes' stops and losses have recently made start again, or nil.
// That is no problem, because an operator's restart must not raise an alert. mayName selects the tasks.
func restartCost(state *fsm.State, now time.Time, mayName func(*fsm.TaskView) bool) *client.Restarts {
	type key struct{ id, node, cause string }
	byKey := map[key]client.RestartedWork{}
	for id, past := range fsm.AttemptsEndedSince(state.View(), now.Add(-restartCostLife).UnixNano()) {
		reason := past.Result.Reason
		if reason != fsm.EndShutdown && reason != fsm.EndLost {
			continue
		}
		task, kept := state.Task(id)
		if !kept || !startsOver(task, reason) || !mayName(task) {
			continue
		}
		k := key{id.String(), display.NodeName(state, past.Node), reason.String()}
		if job := task.Shape.Step.Job; job != 0 {
			k.id = job.String()
		}
		work := byKey[k]
		work.ID, work.Node, work.Cause, work.Namespace = k.id, k.node, k.cause, display.NamespaceOf(task)
		if ended := display.Time(past.EndedAt); ended.After(work.At) {
			work.At = ended
		}
		work.Attempts++
		work.Ran += client.Duration(past.Result.WallTime)
		byKey[k] = work
	}
	if len(byKey) == 0 {
		return nil
	}
	all := slices.SortedFunc(maps.Values(byKey), func(a, b client.RestartedWork) int {
		return cmp.Or(cmp.Compare(b.Ran, a.Ran), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Cause, b.Cause))
	})
	shown := min(len(all), maxRestartedWork)
	return &client.Restarts{Work: all[:shown], More: len(all) - shown}
}

// startsOver is false for a workspace, and for a task that a shutdown has let store its checkpoint.
func startsOver(task *fsm.TaskView, reason fsm.EndReason) bool {
	var spec fsm.Spec
	if fsm.Unmarshal(task.SpecBytes, &spec) != nil || spec.Workspace != "" {
		return false
	}
	return !spec.Resume || reason != fsm.EndShutdown
}
