package fsm

// A hook says what follows an event. It is the only way for an area to call a higher one, and it
// holds little but calls. Their order is part of the outcome, because a table write adds a Change:
// never reorder them, and let a new call do nothing below its feature level.

// onSubmit may refuse tasks that their namespace has admitted, before they are queued.
func (m *machine) onSubmit(subs []submission) Result {
	return m.claimSubmittedVolumes(subs)
}

// chooseNode returns the node on which a task that was assigned to n must run, and whether it fits there.
// Without a node, the task has been postponed until its files are available, or its users would fit.
func (m *machine) chooseNode(t *task, n *node) (_ *node, fits bool) {
	if t.shape.Service {
		if n = m.nodeForService(t, n); n == nil {
			return nil, false
		}
	}
	if t.shape.BurstCPUMillis == 0 {
		fits = m.fits(n, &t.shape.Shape)
	} else {
		n, fits = m.homeFor(t, n)
	}
	if len(t.shape.Volumes) > 0 {
		n, fits = m.placeWithVolumes(t, n, fits)
	}
	if n == nil {
		m.awaitFiles(t)
	}
	return n, fits
}

// admitGang reports whether a gang that fits some nodes may start. Otherwise it has been postponed, as in chooseNode.
func (m *machine) admitGang(t *task, nodes []*node) (admitted bool) {
	if _, ready := m.nodeForVolumes(t); !ready {
		m.awaitFiles(t)
		return false
	}
	return !t.shape.Service || m.admitServingGang(t, nodes)
}

// onCheckpointDrain follows the request that a draining node stop the tasks which resume.
func (m *machine) onCheckpointDrain(n *node) {
	m.checkpointGangsOn(n)
}

// promisedTo returns how many tasks of a step have been promised a place, and are not running yet.
func (m *machine) promisedTo(step StepRef) int {
	return m.countClaims(step)
}

// onReport completes the result that a worker has reported, while the task is still on its node.
func (m *machine) onReport(t *task, result *AttemptResult) {
	result.Volumes = m.volumeUsesOf(t)
	m.chargeAttempt(t, result)
}

// onLateResult is onReport for an attempt that has been declared lost, and whose reservation has been charged.
func (m *machine) onLateResult(t *task, result *AttemptResult) {
	result.Volumes = m.volumeUsesOf(t)
	m.chargeLateReport(t.id, result)
}

// onAttemptEnd may finish a task that has its result, ahead of the rules for retries.
func (m *machine) onAttemptEnd(t *task) (finished bool) {
	return m.failEndedService(t)
}

// onSuccess follows an attempt that exited with 0, before its task finishes.
func (m *machine) onSuccess(t *task) {
	m.noteOwnerSuccess(t)
	m.noteUnitSuccess(t)
	m.warnOfEarlierMemoryKill(t)
}

// onFailure follows a failed attempt, before the task is retried or finishes.
func (m *machine) onFailure(t *task) {
	if !m.isRefusal(t.result) {
		m.noteNodeFailure(t)
	}
}

// forbidsRetry reports whether a failure is final although the task has retries left.
func (m *machine) forbidsRetry(t *task) bool {
	return m.failedOnlyToPublish(t)
}

// onLoss follows an attempt that was lost with its worker.
func (m *machine) onLoss(t *task) {
	m.noteLoss(t)
}

// onPreemption follows a preempted attempt, before its task is queued again.
func (m *machine) onPreemption(t *task) {
	m.countPreemption(t)
}

// onRequeue follows a task's return to the queue, before it is put in line.
func (m *machine) onRequeue(t *task) {
	m.releaseUnits(t)
	m.settleCommand(t)
}

// beforeTerminal runs when a task has its terminal state, before ChangeTerminal announces it.
func (m *machine) beforeTerminal(t *task) {
	switch t.state {
	case Succeeded, Failed:
		m.noteRanToEnd(t)
	case Cancelled, Expired:
		m.noteCancelled(t)
	}
	m.endRecall(t)
	m.forgetTried(t)
	m.keepLastCheckpoint(t)
	m.releaseUnits(t)
	m.forgetRefusal(t)
}

// afterTerminal runs after ChangeTerminal, before the task can be forgotten.
func (m *machine) afterTerminal(t *task) {
	if len(t.shape.Volumes) > 0 {
		m.releaseTaskVolumes(t)
	}
	if t.shape.Step.Job != 0 {
		m.jobTaskFinished(t)
	}
	m.workspaceTaskFinished(t)
	m.settleCommand(t)
	m.forgetHiddenDirs(WorkHiddenDirs{Task: t.id})
	m.endHeldTask(t)
}

// afterReport runs when a reported attempt's task has finished or is queued again.
func (m *machine) afterReport(t *task) {
	m.noteReportedEnd(t)
}

// onReturned follows a report in which a worker gave back early tasks, or unstarted ones of a held step.
func (m *machine) onReturned(step StepRef) {
	m.withdrawReturned(step)
}

// afterBatch follows the last command of a log entry. It gets the tables from before the first.
func (m *machine) afterBatch(before View) {
	m.settleClaims()
	m.wakeVolumeWaiters(before)
	m.regroupClasses()
	m.wakeRefusedServices(before)
}

// onDevicesChanged follows a node's registration with other devices than before.
func (m *machine) onDevicesChanged(n *node) {
	m.forgetFailingUnits(n.id)
}

// onNodeRemoved runs when a node has lost its attempts and left the cluster.
func (m *machine) onNodeRemoved(n *node) {
	m.loseWorkspaceCopies(n.id)
	m.loseVolumeCopies(n.id)
	NodeNotes.Delete(m, string(n.id))
	m.endSuccession(n.id)
	DrainWindows.Delete(m, string(n.id))
}

// onLevelRaised runs when the cluster has a new feature level. It may have skipped some.
func (m *machine) onLevelRaised() {
	m.resetRunTimers()
	m.releaseWorkspaceCPUs()
	m.updateSeparateGPUs()
	m.recordPolicy("", "set before the upgrade")
	m.announceWriterTolerances()
}

// onBlobDeleted deletes the rows that describe a blob's content.
func (m *machine) onBlobDeleted(b Blob) {
	MemoryVolumes.Delete(m, b.Key())
	MemoryImages.Delete(m, b.Key())
	forgetAgentPrograms(m, b)
}

// onRestore reconciles the tables after those of a backup have been merged with a new cluster's own.
func (m *machine) onRestore(own, backup View) {
	silenceRestoredAlerts(m, own, backup)
	awaitRestoredChunks(m, own, backup)
	chargeRestoredBlobs(m, own, backup)
	withdrawVolumeBlobs(m)
	m.updateSeparateGPUs()
	forgetAllUnits(m)
	deleteByPrefix(m, claims, "") // they are on the original's nodes
	keepLastJobID(m, own)
	retireRestoredKeys(m, own, backup)
	m.trimPastUsers()
	m.trimPastTokens()
	restoreSuspensions(m, own)
	dropRestoredRefusals(m)
	countRestore(m)
	chargeRestoredSecrets(m, own, backup)
	restoreSettings(m, own, backup)
	voidUploads(m)
	restoreVolumes(m)
	restoreWorkspaces(m)
}
