package fsm

// checkParent refuses a job whose parent was cancelled or superseded while the command was under way.
func (tx *Tx) checkParent(parent *ParentAttempt) Result {
	if parent == nil {
		return Result{}
	}
	if t := tx.tasks.get(parent.Task); t == nil || t.state != Running || t.attempt != parent.Attempt {
		return refuse(CodeConflict, "attempt %d of task %s was cancelled or replaced, and can submit no jobs", parent.Attempt, parent.Task)
	}
	return Result{}
}
