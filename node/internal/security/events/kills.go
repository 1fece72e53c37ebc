package events

import (
	"context"
	"fmt"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
)

var limitNames = map[fsm.EndReason]string{
	fsm.EndOutOfMemory: "memory", fsm.EndCPUTime: "cpu_time", fsm.EndDiskLimit: "disk", fsm.EndTimeout: "timeout", fsm.EndOutputLimit: "output",
}

// KillWatcher wraps the leader's scheduler, which sees the results of all workers.
type KillWatcher struct {
	leader.Scheduler
	Host func() *feature.Host // features are built after the leader
}

// Settle commits a report, and emits an event for each attempt that a limit ended.
func (w KillWatcher) Settle(ctx context.Context, report fsm.Report) (fsm.Result, error) {
	var kills []client.Event
	for _, r := range report.Reports {
		limit := limitNames[r.Result.Reason]
		if limit == "" {
			continue
		}
		// A report may be repeated, or name an attempt that its sender does not run.
		t, ok := w.Host().State.Task(r.Task)
		t = t.Assigned()
		if ok && t.State == fsm.Running && t.Attempt == r.Attempt && t.Node == report.Node {
			kills = append(kills, client.Event{
				Type: "sandbox.killed", Severity: client.SeverityWarning, Principal: t.Owner, Namespace: fsm.NamespaceName(t.Shape.Namespace),
				Target: t.ID.String(), Outcome: limit, Detail: fmt.Sprintf("attempt %d on node %s", t.Attempt, t.Node),
			})
		}
	}
	result, err := w.Scheduler.Settle(ctx, report)
	if err == nil && result.Code == fsm.OK {
		for _, e := range kills {
			Feature.Of(w.Host()).Emit(e)
		}
	}
	return result, err
}
