package fsm

import "cmp"

// This file shares a namespace's Quota.QueuedTasks. Arrays would take every place as soon as it is
// free, so they leave a tenth to submissions that cannot wait. An array whose owner has work in line
// leaves another tenth, because fair share can serve only those who have a task in the queue.

// queuePlacesFor returns how many tasks a step may add to its namespace's queue. It may be negative.
func (m *machine) queuePlacesFor(j *Job, plan *StepPlan) int64 {
	n, _ := FindNamespace(m, j.Plan.Namespace)
	queued, limit := m.usageOf(n.Name).Queued, n.Quota.QueuedTasks
	var tenth int64
	if plan.Size() > 1 && m.cluster.Level >= queueReserveLevel {
		tenth = (limit + 5) / 10
	}
	ceiling := cmp.Or(limit, unlimited) - tenth
	if limit == 0 || m.cluster.Level < sharedQueueLevel {
		return ceiling - queued
	}
	shape := &plan.Template().Shape
	left := ceiling - m.queuedAgainst(&n, shape.Preemptible)
	if plan.Size() == 1 {
		return left
	}
	secondTenth := max(tenth, 1)
	ordinarily := left - secondTenth
	if shape.Preemptible { // its own victims must not make it create more
		ordinarily = ceiling - secondTenth - queued
	}
	if m.hasWorkInLine(userKey{ShapeNamespace(n.Name), j.Owner}, shape.ownRankAt(n.Quota.CapPriority(shape.Priority))) {
		return ordinarily
	}
	return max(ordinarily, (min(left, secondTenth)+1)/2) // the other half is for the next user
}

// hasWorkInLine reports whether a user has a ready task of at least some OwnRank.
func (m *machine) hasWorkInLine(user userKey, least int) (has bool) {
	at, found := m.findBacklog(user)
	if !found {
		return false
	}
	m.backlogs[at].classes.Ascend(func(c *backlogClass) bool {
		has = !c.shape.Held && c.shape.OwnRank() >= least
		return c.shape.Held
	})
	return has
}
