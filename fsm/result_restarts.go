package fsm

// countRestore marks the unfinished tasks that a node has had. A restore queues
// them without a failure or a loss, although their command may have run.
func countRestore(tx *Tx) {
	if tx.cluster.Level < PastAttemptsLevel {
		return
	}
	tx.tasks.ascend(0, len(tx.tasks.pages), func(t *task) bool {
		if t.attempt > 0 && !t.state.Terminal() {
			h, _ := attemptHistories.Get(tx, t.id.String())
			h.Task = t.id
			h.Restores++
			attemptHistories.Put(tx, h)
		}
		return true
	})
}

// Restarts returns how often a failure, a loss, a preemption or a restore has queued
// an unfinished task again. Unlike the attempt's number, it ignores postponements.
func Restarts(r Reader, v *TaskView) int64 {
	h, _ := attemptHistories.Get(r, v.ID.String())
	return int64(v.Failures) + int64(v.Lost) + v.Preemptions.Count + int64(h.Restores)
}
