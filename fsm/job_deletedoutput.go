package fsm

// Pruning says up to when a namespace's output was deleted on request. The stored copies
// are released at once. Each node deletes its own when it learns of this.
type Pruning struct {
	Namespace string `cbor:"1,keyasint"`
	Before    int64  `cbor:"2,keyasint"` // tasks that finished earlier, in Unix ns
}

// Prunings is keyed by namespace. It describes this cluster's disks, so backups omit it.
var Prunings = DefineTable(Table[Pruning]{
	Name: "prunings", Section: 83, Level: 4, Backup: BackupOmit,
	Key: func(p Pruning) string { return p.Namespace },
})

// CmdRecordPruning stores a Pruning, unless an earlier one reached further. It also drops
// those of deleted namespaces, which bounds the table.
var CmdRecordPruning = DefineCommand(83, "record_pruning", 4, func(tx *Tx, p *Pruning) Result {
	for old := range Prunings.Scan(tx, "", "") {
		if tx.RequireNamespace(old.Namespace).Code != OK {
			Prunings.Delete(tx, old.Namespace)
		}
	}
	last, _ := Prunings.Get(tx, p.Namespace)
	before := min(p.Before, tx.Now()) // a proposer's clock must not reach future tasks
	Prunings.Put(tx, Pruning{Namespace: p.Namespace, Before: max(before, last.Before)})
	return tx.RequireNamespace(p.Namespace)
})

// CmdForgetJobTasks removes the finished tasks of a job that was deleted, so that their
// results go and the nodes delete their output. It keeps those that other work needs:
// the ones whose files the store has not released, and those that a job waits for or reuses.
var CmdForgetJobTasks = DefineCommand(84, "forget_job_tasks", 4, func(tx *Tx, c *ForgetJobTasks) Result {
	if _, exists := Jobs.Get(tx, c.Job.Key()); exists || c.Job == 0 {
		return refuse(CodeConflict, "job %s has not been deleted", c.Job)
	}
	needed := map[TaskID]bool{}
	for active := range activeJobs.Scan(tx, "", "") {
		j, _ := Jobs.Get(tx, active.ID.Key())
		for _, step := range j.Plan.Steps {
			for _, need := range step.Needs {
				needed[need.Task] = true
			}
		}
	}
	reusers := map[TaskID]int{}
	for j := range Jobs.Scan(tx, "", "") {
		for _, id := range ReusedTasks(tx, &j) {
			reusers[id]++
		}
	}
	tx.inheritTemporary(func(id TaskID) bool {
		t := tx.tasks.get(id)
		return reusers[id] == 1 && t != nil && t.shape.Step.Job == c.Job
	})
	var next *task
	for t := tx.finished.head; t != nil; t = next {
		next = t.next
		if t.shape.Step.Job != c.Job || needed[t.id] || reusers[t.id] > 0 {
			continue
		}
		files := TaskFiles{Namespace: NamespaceName(t.shape.Namespace), Task: t.id}
		if _, stored := StoredFiles.Get(tx, files.Key()); !stored {
			tx.forget(t)
		}
	}
	return Result{}
})

// ForgetJobTasks names a deleted job.
type ForgetJobTasks struct {
	Job JobID `cbor:"1,keyasint"`
}
