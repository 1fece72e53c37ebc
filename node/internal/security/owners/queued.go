package owners

import (
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/security/hostgroups"
)

// hostRefusalLife is how long a node's failure to confirm an account bars a task. Only another
// attempt can tell whether that is over, and on a full cluster it may have to preempt.
const hostRefusalLife = 10 * time.Minute

// WhyBarred returns the reason with which the hooks would postpone a queued task's next attempt, or nil.
func WhyBarred(h *feature.Host, queued *fsm.TaskView) *client.WaitReason {
	task := &attempt.Task{TaskView: queued}
	if fsm.Unmarshal(queued.SpecBytes, &task.Spec) != nil {
		return nil // its worker fails it
	}
	if task.Spec.RunAs != nil {
		if why := judgeAccount(h, task).Refusal; why != "" {
			return new(accountWaitReason(why))
		}
	}
	if why := lostRight(h, task); why != "" {
		return new(waitReason(why, &task.Spec))
	}
	return nil
}

// barred is scheduler.Loop.Barred.
func barred(h *feature.Host, queued *fsm.TaskView) bool {
	if why := WhyBarred(h, queued); why != nil {
		reportWaiting(h, &attempt.Task{TaskView: queued}, why.Text)
		return true
	}
	refusedByHost := queued.Postponed() != "" && queued.Result.WaitSubject == hostgroups.WaitSubject
	return refusedByHost && h.Now().Sub(time.Unix(0, queued.StartedAt)) < hostRefusalLife
}
