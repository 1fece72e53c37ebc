package fsm

import (
	"cmp"
	"slices"
)

func (m *machine) takesTasks(n *node) bool {
	return n.registered && !n.lost && !n.draining && n.desc.CPUMillis > 0 && !m.cordoned(n) && !m.outdated(n)
}

func (n *node) use(reservation Resources, sign int64) {
	n.used = n.used.Plus(reservation, sign)
	n.devices.Used.add(reservation, sign)
}

// attempts counts all that the node's worker holds.
func (n *node) attempts() int { return n.running.n + n.early.n + n.awaiting + len(n.stopping) }

func (m *machine) addStopping(n *node, a stoppingAttempt) {
	// Appending never changes what a snapshot sees of the array; removing
	// copies (endStopping).
	n.stopping = append(n.stopping, a)
	m.countStopping(n, a, 1)
}

// endStopping ends a stopping attempt for good, if it is one.
func (m *machine) endStopping(n *node, id TaskID, attempt uint32) bool {
	i := slices.IndexFunc(n.stopping, func(a stoppingAttempt) bool { return a.Task == id && a.Attempt == attempt })
	if i < 0 {
		return false
	}
	a := n.stopping[i]
	n.stopping = slices.Concat(n.stopping[:i], n.stopping[i+1:])
	m.releaseStopping(n, a)
	m.passReservation(n, a)
	return true
}

func (m *machine) releaseStopping(n *node, a stoppingAttempt) {
	m.countStopping(n, a, -1)
	m.chargeStopping(a)
	for _, t := range m.delayedBy(a) {
		m.noteStopped(t)
	}
}

// delayedBy returns the tasks in whose task.stopping an attempt counts.
func (m *machine) delayedBy(a stoppingAttempt) []*task {
	return slices.DeleteFunc([]*task{m.tasks.get(a.Task), m.tasks.get(a.First)}, func(t *task) bool { return t == nil })
}

// noteStopped follows the end of an attempt that kept its task from being ready.
func (m *machine) noteStopped(t *task) {
	if t.stopping == 0 {
		return
	}
	if t.stopping--; t.stopping == 0 && t.state == Queued {
		m.touch(t)
		m.place(t)
	}
	m.keepLastCheckpoint(t)
}

// loseAttempts ends every attempt of a node, stopping ones too, because its
// process is gone or must be taken for gone. They go back to the queue in the
// order of their IDs, not before the given time. The tasks in keep, which is
// sorted, are left alone.
func (m *machine) loseAttempts(n *node, notBefore int64, message string, keep ...TaskID) {
	stopping := n.stopping
	n.stopping = nil
	for _, a := range stopping {
		if _, ok := slices.BinarySearch(keep, a.Task); ok {
			n.stopping = append(n.stopping, a)
			continue
		}
		m.releaseStopping(n, a)
	}
	lost := m.runningByID(n)
	slices.SortStableFunc(lost, followersFirst) // or member 0 would leave them stopping here
	for _, t := range lost {
		if _, ok := slices.BinarySearch(keep, t.id); ok {
			continue
		}
		m.touch(t)
		m.change(ChangeRevoked, t, n.id)
		if t.early {
			m.loseEarly(t, notBefore)
			continue
		}
		m.chargeAttempt(t, nil)
		m.endAttempt(t)
		m.settle(t, &AttemptResult{Reason: EndLost, Message: message, WallTime: durationBetween(t.startedAt, m.now)}, notBefore)
	}
}

// runningByID includes the tasks that await their turn.
func (m *machine) runningByID(n *node) []*task {
	tasks := make([]*task, 0, n.running.n)
	for t := n.running.head; t != nil; t = t.next {
		tasks = append(tasks, t)
	}
	for t := n.early.head; t != nil; t = t.next {
		tasks = append(tasks, t)
	}
	for _, b := range n.batches {
		for _, id := range b.Tasks[1:] {
			tasks = append(tasks, m.tasks.get(id))
		}
	}
	slices.SortFunc(tasks, func(a, b *task) int { return cmp.Compare(a.id, b.id) })
	return tasks
}
