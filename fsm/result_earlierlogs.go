package fsm

import "slices"

// The log of an attempt that another follows stays on its node. If its task resumes, or before an
// ephemeral worker leaves, it is stored too, as a row of StoredFiles that is marked Earlier.

func (c *SetTaskFiles) featureLevel() uint32 {
	if slices.ContainsFunc(c.Put, func(f TaskFiles) bool { return f.Objects != nil }) {
		return OutputToLevel
	}
	return levelIf(slices.ContainsFunc(c.Put, func(f TaskFiles) bool { return f.Earlier }), EphemeralLevel)
}

// putEarlierLog ignores the log of a task that has left the state meanwhile.
func (m *machine) putEarlierLog(f TaskFiles) {
	t := m.tasks.get(f.Task)
	if t == nil || t.attempt < f.Attempt || NamespaceName(t.shape.Namespace) != f.Namespace {
		return
	}
	f.Outputs = ""
	f.StoredAt = m.now
	StoredFiles.Put(m, f)
	markSmall(m, f.Namespace, f.Logs)
}

// forgetEarlierLogs runs when a task leaves the state.
func (m *machine) forgetEarlierLogs(t *task) {
	ranOnce := t.attempt <= 1 && t.failures+t.lost == 0 && t.preempted == nil
	if m.cluster.Level >= PastAttemptsLevel {
		ranOnce = !t.mayHavePast()
	}
	if ranOnce || StoredFiles.Len(m) == 0 {
		return
	}
	for _, f := range EarlierLogs(m, NamespaceName(t.shape.Namespace), t.id) {
		StoredFiles.Delete(m, f.Key())
	}
}

// EarlierLogs returns the stored logs of the attempts that did not end a task, in order.
func EarlierLogs(r Reader, namespace string, id TaskID) []TaskFiles {
	return StoredFiles.List(r, TaskFiles{Namespace: namespace, Task: id}.Key()+"/")
}

// EarlierLog returns where the log of an attempt that did not end its task was stored.
func EarlierLog(r Reader, task *TaskView, attempt uint32) (TaskFiles, bool) {
	return StoredFiles.Get(r, TaskFiles{Namespace: NamespaceName(task.Shape.Namespace), Task: task.ID, Attempt: attempt, Earlier: true}.Key())
}

// EarlierAttemptsOn returns the attempts that ended on a worker-only node without ending their task.
func (s *State) EarlierAttemptsOn(node NodeID) (attempts []Assignment) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := s.m
	add := func(t *task) {
		if t.last == node && !m.latestIsPast(t) {
			attempts = append(attempts, Assignment{Task: t.id, Attempt: t.attempt, Node: node})
		}
	}
	for i := range m.backlogs {
		for _, c := range m.backlogs[i].classes.Items {
			for _, t := range c.back.Items {
				add((*task)(t))
			}
		}
	}
	for _, timer := range m.timers.Items {
		if awaitsRetry := timer.t.state == Queued && !timer.t.ready; awaitsRetry {
			add(timer.t)
		}
	}
	for h := range attemptHistories.Scan(m, "", "") {
		for _, a := range h.Attempts {
			if a.Node == node {
				attempts = append(attempts, Assignment{Task: h.Task, Attempt: a.Attempt, Node: node})
			}
		}
	}
	return attempts
}
