package fsm

const (
	// finishedAtLeast are kept however much their specs take: who waits for a task's end
	// must hear of it.
	finishedAtLeast = 1000
	// archiveParts is the share of a bound by which it is exceeded before tasks are
	// archived, so that segments are not tiny.
	archiveParts = 64
	// archiveLag is how many tasks may await archiving before they take up the queue.
	archiveLag = 100_000
)

// trimFinished forgets the oldest finished tasks beyond the bounds, unless the
// leader archives them.
func (m *machine) trimFinished() {
	for uint64(m.finished.n) > m.limits.FinishedKept || m.bytes() > m.limits.StateBytes/2 && m.finished.n > finishedAtLeast {
		if Archiving(m) {
			return
		}
		m.forget(m.finished.head)
	}
}

// queueUse is what counts against QueueBound. While the archive cannot be written, finished
// tasks do too: new work is refused before a result is lost or memory runs out.
func (m *machine) queueUse() uint64 {
	return uint64(m.queued + m.running + max(0, m.finished.n-int(m.limits.FinishedKept)-archiveLag))
}

func (m *machine) archiveBacklog() string {
	if m.queueUse() > uint64(m.queued+m.running) {
		return " or wait for the blob store to archive them"
	}
	return ""
}

// ToArchive returns up to limit finished tasks that should leave the state, oldest first.
// They are of the namespace that holds the most, which keeps an equal share of the bounds,
// so a neighbour's flood moves none of a smaller namespace's tasks. It passes over tasks
// that are still stopping, or that finished after logsSince with logs yet to be copied.
func (s *State) ToArchive(limit int, logsSince int64) (tasks []*TaskView) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := s.m
	weigh, used, bound := func(*task) int { return 1 }, m.finished.n, int(m.limits.FinishedKept)
	if used <= bound+bound/archiveParts {
		weigh, used, bound = func(t *task) int { return len(t.spec) }, int(m.bytes()), int(m.limits.StateBytes/2)
		if used <= bound+bound/archiveParts || m.finished.n <= finishedAtLeast {
			return nil
		}
	}
	held, largest, total := map[string]int{}, "", 0
	for t := m.finished.head; t != nil; {
		name, run := t.shape.Namespace, 0
		for ; t != nil && t.shape.Namespace == name; t = t.next {
			run += weigh(t)
		}
		total += run
		if held[name] += run; held[name] > held[largest] {
			largest = name
		}
	}
	excess := used - bound
	excess = min(excess, held[largest]-max(0, total-excess)/len(held))
	for t := m.finished.head; t != nil && excess > 0 && len(tasks) < limit; t = t.next {
		if t.shape.Namespace == largest && t.stopping == 0 && !m.awaitsLogs(t, logsSince) {
			tasks, excess = append(tasks, t.view()), excess-weigh(t)
		}
	}
	if excess > 0 && len(tasks) < min(limit, archiveParts) {
		return nil // more will be ready soon
	}
	return tasks
}

func (m *machine) awaitsLogs(t *task, since int64) bool {
	if t.finishedAt <= since || !t.mayHaveLogs() || m.nodes[t.last] == nil {
		return false
	}
	f, _ := StoredFiles.Get(m, TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}.Key())
	return f.Logs == "" || f.Attempt != t.attempt
}

// Stopping reports whether a task was cancelled while it ran, and its worker has yet
// to report the end. Until then the attempt may store its outputs.
func (s *State) Stopping(id TaskID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	return t != nil && s.m.stopping(t)
}
