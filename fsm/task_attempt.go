package fsm

import (
	"slices"
	"time"
)

// applyAssign starts attempts, each if it still fits.
func (m *machine) applyAssign(e *envelope) (Result, error) {
	as, err := decodeAssign(e.body, m.assigns[:0], func(id []byte) *node { return m.nodes[NodeID(id)] })
	m.assigns = as
	if err != nil {
		return Result{}, err
	}
	return Result{Count: m.assignAll(as)}, nil
}

func (m *machine) assignAll(as []assignment) (count uint32) {
	var batched []*task
	for i := range as {
		if !m.assign(&as[i]) {
			continue
		}
		count++
		if t := m.tasks.get(as[i].task); t != nil && t.state == Running && t.shape.BatchSize > 0 {
			m.openBatch(t)
			batched = append(batched, t)
		}
	}
	m.fillBatches(batched)
	return count
}

func (m *machine) assign(a *assignment) bool {
	t, n := m.tasks.get(a.task), a.node
	if t == nil || n == nil || t.state != Queued || !t.ready || a.attempt != t.attempt+1 || t.shape.Gang.Size > 0 {
		return false
	}
	if corrected := m.countOtherGPUs(t, n); corrected {
		return true
	}
	n, fits := m.chooseNode(t, n)
	if n == nil {
		return true
	}
	if !fits {
		return false
	}
	m.beginAttempt(t, n)
	return true
}

// beginAttempt gives a ready task to a node.
func (m *machine) beginAttempt(t *task, n *node) {
	m.touch(t)
	m.unline(t)
	t.ready = false
	t.waited += m.now - t.dueAt
	t.state = Running
	m.recordWorkerAttempt(t)
	t.attempt++
	t.startedAt = m.now
	t.node = n
	m.count(t, -1, 0)
	m.occupy(t)
	m.setTimer(t)
	m.change(ChangeAssigned, t, n.id)
}

// occupy counts a running task against its node and its namespace.
func (m *machine) occupy(t *task) {
	if t.early {
		m.count(t, 1, 0)
		t.node.early.push(t)
		return
	}
	m.count(t, 0, 1)
	if t.awaitsTurn {
		t.node.awaiting++
		return
	}
	t.node.running.push(t)
	m.hold(t, 1)
}

// vacate undoes occupy.
func (m *machine) vacate(t *task) {
	if t.early {
		m.count(t, -1, 0)
		t.node.early.remove(t)
		return
	}
	m.count(t, 0, -1)
	if t.awaitsTurn {
		t.node.awaiting--
		return
	}
	t.node.running.remove(t)
	m.hold(t, -1)
}

// fits says whether a node may start a task of this shape now.
func (m *machine) fits(n *node, s *Shape) bool {
	return m.takesTasks(n) && m.hasCapacity(n, s)
}

// hasCapacity is fits without regard to whether the node takes tasks.
func (m *machine) hasCapacity(n *node, s *Shape) bool {
	return m.admits(n, s) && m.headroom(s) > 0
}

// applyReport ends attempts of one worker.
func (m *machine) applyReport(e *envelope) (Result, error) {
	id, incarnation, reports, err := decodeReport(e.body, m.reports[:0])
	m.reports = reports
	if err != nil {
		return Result{}, err
	}
	isPreemption := func(r AttemptReport) bool { return r.Result.Reason == EndPreempted }
	if m.cluster.Level < PreemptionLevel && slices.ContainsFunc(reports, isPreemption) { // as older replicas do
		return refuse(CodeInvalid, "a preemption needs feature level %d", PreemptionLevel), nil
	}
	isRequeue := func(r AttemptReport) bool { return r.Result.Reason == EndRequeued }
	if m.cluster.Level < SlurmLevel && slices.ContainsFunc(reports, isRequeue) {
		return refuse(CodeInvalid, "a requeue needs feature level %d", SlurmLevel), nil
	}
	n, refusal := m.liveNode(id)
	if n == nil {
		return refusal, nil
	}
	if !n.registered || n.desc.Incarnation != incarnation {
		return refuse(CodeConflict, "node %s is registered with another incarnation", n.id), nil
	}
	count := m.endReported(n, reports)
	clear(reports) // they point to tails
	return Result{Count: count}, nil
}

// endReported ends a node's current and stopping attempts, and returns how many were current.
func (m *machine) endReported(n *node, reports []AttemptReport) (count uint32) {
	var steps []StepRef
	for i := range reports {
		r := &reports[i]
		used := n.used
		current, returned := m.endAttemptOf(n, r)
		if r.Next != 0 {
			m.startEarly(n, r.Next, used.Plus(n.used, -1))
		}
		if current {
			count++
		}
		mayBeUnwanted := returned != nil && (returned.shape.Held || r.Ticket != 0)
		if mayBeUnwanted && !slices.Contains(steps, returned.shape.Step) {
			steps = append(steps, returned.shape.Step)
		}
	}
	for _, step := range steps {
		m.onReturned(step)
	}
	return count
}

// endAttemptOf applies one report. It also returns the task if that has come back unstarted.
func (m *machine) endAttemptOf(n *node, r *AttemptReport) (current bool, returned *task) {
	m.endLingering(Assignment{Task: r.Task, Attempt: r.Attempt, Node: n.id})
	if m.endStopping(n, r.Task, r.Attempt) {
		if r.Ticket == 0 {
			m.chargeLateReport(r.Task, &r.Result)
			m.keepCancelledUsage(r)
		}
		return false, nil
	}
	t := m.tasks.get(r.Task)
	if t == nil || t.state != Running || t.node != n || t.attempt != r.Attempt {
		return false, nil // superseded
	}
	if r.Ticket != 0 {
		if taken := m.takeBackEarly(t, r.Ticket); !taken {
			return false, nil
		}
		return true, t
	}
	if t.shape.Gang.Leads() {
		r = m.gangReport(t, *r)
	}
	failedLaunch := m.isFailedLaunch(r)
	if r.Unstarted && !failedLaunch && m.cluster.Level >= RecallLevel {
		m.takeBack(t, r.Result.Message)
		return true, t
	}
	result := r.Result
	if result.Reason == EndPreempted && !t.shape.Preemptible {
		result.Reason = EndShutdown
	}
	m.honourRequeue(t, &result)
	m.touch(t)
	m.onReport(t, &result)
	if t.early || r.Next != 0 { // its report has waited for others
		m.moveStart(t, m.now-int64(max(result.WallTime, 0)))
	}
	if t.shape.Gang.Leads() {
		m.addFollowers(t, &result)
	}
	m.endAttempt(t)
	if failedLaunch && result.Reason == EndLost {
		t.result = &result
		m.settleLoss(t, m.now, !t.shape.IsSlurm()) // Slurm counts a failed launch as a requeue
	} else {
		m.settle(t, &result, m.now)
	}
	m.afterReport(t)
	return true, nil
}

// endAttempt takes a running task from its worker. The caller decides what
// comes next.
func (m *machine) endAttempt(t *task) {
	m.vacate(t)
	m.leaveBatch(t)
	t.early, t.awaitsTurn = false, false
	t.node, t.last = nil, t.node.id
	if t.shape.Gang.Leads() {
		m.supersedeFollowers(t)
		m.releaseFollowersOutputs(t)
	}
}

// supersede ends a running attempt that the worker may still be at: its
// capacity stays in use until the worker reports it or is gone. With revoke
// the worker is told to kill it.
func (m *machine) supersede(t *task, revoke bool) {
	n := t.node
	m.chargeAttempt(t, nil)
	a := m.stoppingOf(t, !t.early && !t.sharesBatch()) // the rest of a batch keeps its reservation
	if t.early {
		a.Charge.Step, a.Charge.Killed = StepRef{}, true // without a grace period it needs no reservation passed on
	}
	m.endAttempt(t)
	m.addStopping(n, a)
	for _, delayed := range m.delayedBy(a) {
		delayed.stopping++
	}
	if revoke {
		m.change(ChangeRevoked, t, n.id)
	}
}

// settle decides what follows an attempt's end: the task's own end or another
// attempt, not before the given time. The task must have been touched, and
// taken from its worker.
func (m *machine) settle(t *task, r *AttemptResult, notBefore int64) {
	t.result = r
	if t.shape.Gang.Follows() {
		m.finishFollower(t)
		return
	}
	if finished := m.onAttemptEnd(t); finished {
		return
	}
	switch r.Reason {
	case EndLost, EndShutdown, EndCancelled:
		// The worker's end, not the command's. Cancelled comes from a worker
		// that was told so by mistake: this attempt is not superseded.
		m.settleLoss(t, notBefore, false)
	case EndPreempted:
		m.onPreemption(t)
		if t.shape.Sharing != 0 && t.shape.OnLost == OnLostFail {
			m.finish(t, Failed, EndPreempted)
			return
		}
		m.requeue(t, notBefore)
	case EndRequeued:
		m.countRequeue(t)
		m.requeue(t, notBefore+int64(requeuePause(m.requeuesOf(t))))
	case EndExit:
		if r.ExitCode == 0 {
			m.onSuccess(t)
			m.finish(t, Succeeded, EndExit)
			return
		}
		m.fail(t, r.Reason)
	case EndOutOfMemory:
		if retried := m.retryWithMoreMemory(t); !retried {
			m.fail(t, r.Reason)
		}
	default:
		m.fail(t, r.Reason)
	}
}

func (m *machine) fail(t *task, reason EndReason) {
	t.failures++
	if _, elsewhere := m.followerFault(t); !elsewhere {
		m.onFailure(t)
	}
	if t.failures > t.shape.RetryLimit || !t.shape.retries(t.result) || m.forbidsRetry(t) {
		m.finish(t, Failed, reason)
		return
	}
	m.noteTried(t)
	m.requeue(t, m.now+int64(backoff(t.shape.RetryBackoff, t.failures)))
}

// backoff returns the wait before the nth retry, n from 1.
func backoff(base time.Duration, n uint32) time.Duration {
	for ; n > 1 && base < MaxRetryBackoff; n-- {
		base *= 2
	}
	return min(base, MaxRetryBackoff)
}

// requeue puts a task that was taken from its worker back to the queue.
func (m *machine) requeue(t *task, dueAt int64) {
	if t.shape.Gang.Size > 0 {
		if finished := m.endsInsteadOfRequeue(t); finished {
			return
		}
	}
	m.recordPastAttempt(t, m.firstFollower(t), m.lostOn(t))
	t.state = Queued
	t.dueAt = dueAt
	m.count(t, 1, 0)
	if t.stopping > 0 || dueAt > m.now {
		m.change(ChangeQueued, t, "") // place says so only when the task may run
	}
	m.onRequeue(t)
	m.place(t)
	m.endRecall(t)
}

// finish gives a task its terminal state, and forgets the oldest tasks beyond
// the bound. The task must have been touched, and taken from its worker if it
// was running.
func (m *machine) finish(t *task, state TaskState, reason EndReason) {
	if t.state == Queued {
		if t.ready {
			m.unline(t)
			t.ready = false
		}
		t.waited += max(0, m.now-t.dueAt)
		m.count(t, -1, 0)
	}
	t.state, t.reason, t.finishedAt = state, reason, m.now
	m.finishSeq++
	t.finishSeq = m.finishSeq
	m.setTimer(t)
	m.countEnd(state)
	m.beforeTerminal(t)
	m.finished.push(t)
	m.change(ChangeTerminal, t, "")
	m.afterTerminal(t)
	m.trimFinished()
}

func (m *machine) countEnd(state TaskState) {
	switch state {
	case Succeeded:
		m.totals.Succeeded++
	case Failed:
		m.totals.Failed++
	case Cancelled:
		m.totals.Cancelled++
	case Expired:
		m.totals.Expired++
	}
}

func (m *machine) forget(t *task) {
	m.forgetPastAttempts(t)
	m.forgetCommand(t)
	if t.shape.Gang.Leads() {
		gangRuns.Delete(m, t.id.String())
	}
	m.touch(t)
	m.finished.remove(t)
	m.tasks.remove(t)
	m.releaseShape(t.shape)
	m.releaseOwner(t.owner)
}

// isRefusal reports whether an attempt has failed because its files were not accepted, as under a full quota.
func (m *machine) isRefusal(r *AttemptResult) bool {
	return m.cluster.Level >= refusalLevel && r != nil && r.Reason == EndExit && r.ExitCode == ExitUnpublished && r.Message != ""
}

// requeuePause returns the wait after a task's nth requeue. The task keeps its place in the queue,
// so one that requeues itself until a later task has run would otherwise never let that start.
func requeuePause(n uint32) time.Duration {
	const immediate, longest = 2, 2 * time.Minute
	if n <= immediate {
		return 0
	}
	return min(backoff(time.Millisecond, n), longest)
}
