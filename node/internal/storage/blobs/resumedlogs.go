package blobs

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/leader"
)

const (
	resumedLogsEvery = 2 * time.Second
	// maxResumedAttempts bounds the rows that one task's earlier logs take in the state.
	maxResumedAttempts = 100
)

// resumedLogCopier stores the logs of the earlier attempts of tasks that resume. Their next
// attempts do not repeat that output, so it must outlive its node as the checkpoint does.
type resumedLogCopier struct {
	*Store
	retryAt map[fsm.Assignment]time.Time // of the attempts that were tried, and are still not stored
}

func (s *Store) resumedLogsDuty() leader.Duty {
	c := &resumedLogCopier{Store: s}
	return leader.Duty{Name: "copy the logs of resumed tasks", Step: c.step}
}

func (c *resumedLogCopier) step(ctx context.Context) (time.Duration, error) {
	for source, tasks := range c.batches() {
		if err := c.storeLogs(ctx, source.namespace, tasks); err != nil && ctx.Err() == nil {
			c.host.Log.Warn("could not copy the logs of earlier attempts, retrying", "node", source.node, "namespace", source.namespace, "error", err)
		}
	}
	return resumedLogsEvery, nil
}

// batches groups the attempts that are to be tried now.
func (c *resumedLogCopier) batches() map[logSource][]*fsm.TaskView {
	state := c.host.State
	since := c.host.Leader.Time().Add(-LogsWindow).UnixNano()
	batches := map[logSource][]*fsm.TaskView{}
	retryAt := map[fsm.Assignment]time.Time{}
	for id, a := range fsm.ResumedAttempts(state.View()) {
		if a.EndedAt <= since || a.Result.StdoutBytes+a.Result.StderrBytes == 0 {
			continue
		}
		task, ok := state.Task(id)
		if !ok || !c.lacksLog(task, a) {
			continue
		}
		key := fsm.Assignment{Task: id, Attempt: a.Attempt}
		if at := c.retryAt[key]; time.Now().Before(at) {
			retryAt[key] = at
			continue
		}
		retryAt[key] = time.Now().Add(logsRetry)
		source := logSource{a.Node, fsm.NamespaceName(task.Shape.Namespace)}
		batches[source] = append(batches[source], queuedAfter(task, a.Attempt))
	}
	c.retryAt = retryAt
	return batches
}

// lacksLog reports whether an attempt's log is wanted, and is only on a node that can supply it.
func (c *resumedLogCopier) lacksLog(task *fsm.TaskView, a fsm.PastAttempt) bool {
	state := c.host.State
	if _, stored := fsm.EarlierLog(state, task, a.Attempt); stored {
		return false
	}
	node, known := state.Node(a.Node)
	if !known || node.Removed || node.Lost || OutputDeleted(state, task.ID, c.host.AgeTime()) {
		return false
	}
	return len(fsm.EarlierLogs(state, fsm.NamespaceName(task.Shape.Namespace), task.ID)) < maxResumedAttempts
}
