package fsm

// A task's outputs are those of its last attempt. That attempt may store none, as when it is
// cancelled while it fetches its checkpoint. A task with Spec.Resume then keeps the checkpoint
// as its outputs, because that holds the work of all earlier attempts.

// endedWithCheckpoint reports whether a task has ended without success, and its row of
// StoredFiles is the checkpoint of an attempt before the last.
func (m *machine) endedWithCheckpoint(t *task, f TaskFiles) bool {
	if m.cluster.Level < lastCheckpointLevel || !t.state.Terminal() || t.state == Succeeded {
		return false
	}
	isCheckpoint := f.Outputs != "" && f.Objects == nil && specField(t.spec, specKeyResume) != nil
	return isCheckpoint && f.Attempt < t.attempt
}

// keepLastCheckpoint makes such a checkpoint the task's outputs. It does nothing while
// a cancelled attempt may still store a newer one.
func (m *machine) keepLastCheckpoint(t *task) {
	if t.attempt <= 1 || m.stopping(t) {
		return
	}
	f, _ := StoredFiles.Get(m, TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}.Key())
	if m.endedWithCheckpoint(t, f) {
		StoredFiles.Put(m, TaskFiles{Namespace: f.Namespace, Task: t.id, Attempt: t.attempt, StoredAt: m.now, Outputs: f.Outputs})
	}
}
