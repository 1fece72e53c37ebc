package fsm

import (
	"cmp"
	"slices"
)

// This file has RestoreOptions.KeepEnded. The backup's tasks and jobs take over the progress that
// the cluster has made since, before the tables are merged. Workspaces and their tasks stay the backup's.

// progress moves that from the cluster's state to the backup's.
type progress struct {
	own, m *machine

	lastTask TaskID // of the backup, as is lastJob
	lastJob  JobID
	// ownHistory means that the backup is the cluster's own, so that an ID means the same in both.
	// unbroken adds that the cluster continues it: what the cluster lacks has ended, and was deleted.
	ownHistory, unbroken bool

	jobs    map[JobID]bool // those that are taken from the cluster
	deleted map[JobID]bool // and those of the backup that stay deleted
	kept    restorePreview
}

// continues reports whether a cluster has gone on from its own backup. It has not after
// a restore, or if it is behind the backup, as with a disk that was rolled back.
func (m *machine) continues(backup *machine) bool {
	jobs, _ := jobLedgers.Get(m, jobLedgerKey)
	savedJobs, _ := jobLedgers.Get(backup, jobLedgerKey)
	isBehind := m.finishSeq < backup.finishSeq || m.lastTask < backup.lastTask || jobs.Last < savedJobs.Last
	return !isBehind && m.finishSeq/restoreEnds == backup.finishSeq/restoreEnds
}

// keepEnded returns what was unfinished in the backup, or not there yet, and stays ended.
func (p *progress) keepEnded() []RestoreChange {
	p.jobs, p.deleted = map[JobID]bool{}, map[JobID]bool{}
	for j := range Jobs.Scan(p.own, "", "") {
		if p.mayTakeJob(&j) {
			p.takeJob(j)
		}
	}
	p.dropDeletedJobs()
	p.takeTasks()
	if p.ownHistory {
		p.takeArchive()
	}
	p.dropDeletedTasks()
	return p.kept
}

// mayTakeJob is true for a job that both states have, and for a later one that has ended.
func (p *progress) mayTakeJob(j *Job) bool {
	saved, inBackup := Jobs.Get(p.m, j.ID.Key())
	if !inBackup {
		return p.ownHistory && j.ID > p.lastJob && j.State.Terminal()
	}
	if saved.SubmittedAt != j.SubmittedAt {
		return false
	}
	return p.unbroken || !p.isBehind(j, &saved)
}

// isBehind reports whether an earlier restore has undone some of what the backup has of a
// job, or has given the ID of one of its tasks to another.
func (p *progress) isBehind(j, saved *Job) bool {
	if saved.State.Terminal() && !j.State.Terminal() {
		return true
	}
	for step := range j.Steps {
		ref := StepRef{j.ID, step}
		current := taskFinder(p.own.tables, ref)
		for position, element := range JobTasks(p.m, ref, 0) {
			if element.End != 0 && current(position).End == 0 {
				return true
			}
		}
		for _, element := range JobTasks(p.own, ref, 0) {
			t := p.own.tasks.get(element.ID)
			isNeeded := element.End == 0 || p.m.tasks.get(element.ID) != nil
			if t != nil && isNeeded && !p.hasPlaceFor(t) {
				return true
			}
		}
	}
	return false
}

func (p *progress) takeJob(j Job) {
	p.jobs[j.ID] = true
	saved, inBackup := Jobs.Get(p.m, j.ID.Key())
	if inBackup {
		p.dropJob(saved)
	}
	if j.State.Terminal() && saved.FinishedAt != j.FinishedAt {
		p.kept.note("jobs", EffectKept, j.label())
	}
	Jobs.Put(p.m, j)
	copyRows(p.m, p.own, jobPages, sortableKey(uint64(j.ID)))
	p.m.copySrunSteps(p.own, &j)
	if !j.State.Terminal() {
		activeJobs.Put(p.m, activeJob{j.Plan.Namespace, j.ID, j.Plan.cost(), j.Schedule})
	}
	pins := j.Plan.Namespace + "/" + j.ID.String()
	copyRow(p.m, p.own, VolumePins, pins)
	copyRows(p.m, p.own, VolumePins, pins+"/")
	ledger, _ := jobLedgers.Get(p.m, jobLedgerKey)
	jobLedgers.Put(p.m, jobLedger{max(ledger.Last, j.ID), ledger.Cost + j.Plan.cost()})
}

func (p *progress) dropJob(j Job) {
	activeJobs.Delete(p.m, activeJob{Namespace: j.Plan.Namespace, ID: j.ID}.key())
	pins := j.Plan.Namespace + "/" + j.ID.String()
	VolumePins.Delete(p.m, pins)
	for pin := range VolumePins.Scan(p.m, pins+"/", "") {
		VolumePins.Delete(p.m, pin.key())
	}
	p.m.forgetJob(j)
}

func (p *progress) dropDeletedJobs() {
	for a := range activeJobs.Scan(p.m, "", "") {
		j, _ := Jobs.Get(p.m, a.ID.Key())
		if _, retained := Jobs.Get(p.own, a.ID.Key()); !retained && (p.unbroken || hasEndedTask(&j, p.own, p.m)) {
			p.kept.note("deleted jobs", EffectKept, j.label())
			p.dropJob(j)
			p.deleted[j.ID] = true
		}
	}
}

// hasEndedTask reports whether the cluster has the end of a task that is unfinished in one of the backup's jobs.
func hasEndedTask(j *Job, own, backup *machine) bool {
	for step := range j.Steps {
		for _, element := range JobTasks(backup, StepRef{j.ID, step}, 0) {
			t, saved := own.tasks.get(element.ID), backup.tasks.get(element.ID)
			isSame := t != nil && saved != nil && t.submittedAt == saved.submittedAt
			if isSame && element.End == 0 && t.state.Terminal() {
				return true
			}
		}
	}
	return false
}

// hasPlaceFor reports whether the backup has a task of the cluster, or has not given its ID yet.
func (p *progress) hasPlaceFor(t *task) bool {
	if saved := p.m.tasks.get(t.id); saved != nil {
		return saved.submittedAt == t.submittedAt
	}
	return t.id > p.lastTask
}

func (t *task) isWorkspace() bool {
	return t.shape.IsWorkspace() || specField(t.spec, specKeyWorkspace) != nil
}

// takeTasks takes the tasks that have ended since, and the unfinished ones of the jobs that were taken.
func (p *progress) takeTasks() {
	var ended []*task
	p.own.tasks.ascend(0, len(p.own.tasks.pages), func(t *task) bool {
		if !p.mayTakeTask(t) {
			return true
		}
		taken := p.takeTask(t)
		if taken.state.Terminal() {
			ended = append(ended, taken)
			p.kept.note("tasks", EffectKept, "")
		}
		return true
	})
	slices.SortFunc(ended, func(a, b *task) int { return cmp.Compare(a.finishSeq, b.finishSeq) })
	for _, t := range ended {
		p.m.finishSeq++
		t.finishSeq = p.m.finishSeq
		p.m.finished.push(t)
	}
}

func (p *progress) mayTakeTask(t *task) bool {
	saved, job := p.m.tasks.get(t.id), t.shape.Step.Job
	_, jobStays := Jobs.Get(p.m, job.Key())
	switch {
	case !p.hasPlaceFor(t) || t.isWorkspace() || saved != nil && saved.state.Terminal():
		return false
	case p.jobs[job]:
		return true
	case jobStays: // as the backup has it, where this task is unfinished
		return false
	}
	return t.state.Terminal() && (saved != nil || p.ownHistory && job == 0)
}

// takeTask copies a task with its rows. One that has ended is not yet among the finished.
func (p *progress) takeTask(own *task) *task {
	m := p.m
	record := task{
		id: own.id, last: own.last, result: own.result, spec: own.spec, preempted: own.preempted, index: own.index, finishSeq: own.finishSeq,
		submittedAt: own.submittedAt, startedAt: own.startedAt, finishedAt: own.finishedAt, dueAt: own.dueAt, waited: own.waited,
		attempt: own.attempt, failures: own.failures, lost: own.lost, state: own.state, reason: own.reason,
	}
	record.shape, _ = m.acquireShape([]byte(own.shape.key)) // the cluster has decoded it
	record.owner = m.acquireOwner([]byte(own.owner.name))
	t := m.tasks.get(own.id)
	if t == nil {
		t = &record
		m.tasks.put(t)
	} else {
		p.unqueue(t)
		m.releaseShape(t.shape)
		m.releaseOwner(t.owner)
		m.tasks.specs += uint64(len(record.spec)) - uint64(len(t.spec))
		*t = record
	}
	m.accepted++
	files := TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}.Key()
	copyRow(m, p.own, StoredFiles, files)
	copyRows(m, p.own, StoredFiles, files+"/")
	copyRow(m, p.own, attemptHistories, t.id.String())
	copyRow(m, p.own, VolumePins, files)
	if t.state.Terminal() {
		m.countEnd(t.state)
		return t
	}
	copyRow(m, p.own, volumeWaiters, t.id.String()) // without it, nothing ends the task's pause early
	t.makePortable(m.now)
	t.ready = false
	m.count(t, 1, 0)
	m.place(t)
	return t
}

// unqueue undoes the acceptance of one of the backup's unfinished tasks, which are all queued.
func (p *progress) unqueue(t *task) {
	m := p.m
	if t.ready {
		m.leaveLine(t)
	}
	m.count(t, -1, 0)
	m.accepted--
	t.state = Cancelled
	m.setTimer(t)
	files := TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}.Key()
	StoredFiles.Delete(m, files)
	VolumePins.Delete(m, files)
	m.forgetPastAttempts(t)
	m.forgetTried(t)
	claims.Delete(m, claims.Key(storedClaim{Task: t.id}))
	volumeWaiters.Delete(m, t.id.String())
}

func (p *progress) dropTask(t *task) {
	p.unqueue(t)
	p.m.finished.push(t)
	p.m.forget(t)
}

// takeArchive adds the tasks that the cluster has archived, unless the backup has their ends too.
func (p *progress) takeArchive() {
	backup := p.m.tables
	for segment := range Segments.Scan(p.own, "", "") {
		if _, inBackup := Segments.Get(backup, Segments.Key(segment)); inBackup {
			continue
		}
		var groups []SegmentGroup
		for _, group := range segment.Groups {
			var ids []TaskID
			for id := range group.Tasks.All() {
				if taken := p.takeArchived(id, group.Job); taken {
					ids = append(ids, id)
				}
			}
			if len(ids) > 0 {
				group.Tasks = NewTaskSet(ids)
				groups = append(groups, group)
			}
		}
		if len(groups) > 0 {
			segment.Groups = groups
			Segments.Put(p.m, segment)
		}
	}
}

func (p *progress) takeArchived(id TaskID, job JobID) bool {
	saved := p.m.tasks.get(id)
	switch {
	case job != 0 && !p.jobs[job], saved == nil && id <= p.lastTask:
		return false
	case saved == nil:
	case saved.state.Terminal() || saved.isWorkspace():
		return false
	default:
		p.dropTask(saved)
	}
	p.kept.note("tasks", EffectKept, "")
	return true
}

// dropDeletedTasks drops the unfinished tasks that have ended since, and that the cluster no longer has.
func (p *progress) dropDeletedTasks() {
	var deleted []*task
	p.m.tasks.ascend(0, len(p.m.tasks.pages), func(t *task) bool {
		hasEnded := p.unbroken || p.jobs[t.shape.Step.Job] || p.deleted[t.shape.Step.Job]
		if hasEnded && !t.state.Terminal() && !t.isWorkspace() && p.own.tasks.get(t.id) == nil {
			deleted = append(deleted, t)
		}
		return true
	})
	for _, t := range deleted {
		p.kept.note("deleted tasks", EffectKept, t.id.String())
		p.dropTask(t)
	}
}

func copyRow[Row any](to *Tx, from Reader, table *Table[Row], key string) {
	if row, found := table.Get(from, key); found {
		table.Put(to, row)
	}
}

func copyRows[Row any](to *Tx, from Reader, table *Table[Row], prefix string) {
	for row := range table.Scan(from, prefix, "") {
		table.Put(to, row)
	}
}
