package fsm

import (
	"cmp"
	"slices"
)

// Bounds of all jobs. Bytes are those of JobPlan.cost.
const (
	maxActiveJobs     = 2000      // unfinished, per namespace, below SlurmLevel
	maxActiveJobBytes = 64 << 20  // unfinished, per namespace
	maxJobBytes       = 256 << 20 // beyond it the namespace that has most loses its oldest finished jobs
)

// Job is a plan and its progress. A job or step is Queued while it waits for its
// dependencies, and is never Expired.
type Job struct {
	ID          JobID          `cbor:"1,keyasint"`
	Owner       string         `cbor:"2,keyasint"`
	Plan        JobPlan        `cbor:"3,keyasint"`
	Steps       []StepProgress `cbor:"4,keyasint"`
	State       TaskState      `cbor:"5,keyasint"`
	SubmittedAt int64          `cbor:"6,keyasint,omitempty"`
	FinishedAt  int64          `cbor:"7,keyasint,omitempty"`
	Schedule    string         `cbor:"8,keyasint,omitempty"`
	ScheduledAt int64          `cbor:"9,keyasint,omitempty"`
	RequestHash [32]byte       `cbor:"10,keyasint,omitzero"` // detects a reused idempotency key

	ReusedFrom JobID `cbor:"157,keyasint,omitempty"` // the first job whose results it was offered
	// Searched are all those jobs, in the order in which they are preferred; from ReuseSearchLevel.
	Searched []JobID `cbor:"890,keyasint,omitempty"`

	Pairings Pairings `cbor:"220,keyasint,omitempty"` // of the plan's Joins

	Orders []startOrder `cbor:"340,keyasint,omitempty"` // of the steps that have an Order

	Locks []StepLock `cbor:"700,keyasint,omitempty"` // at most one for each step and field
}

// StepProgress is the state of a step.
type StepProgress struct {
	State     TaskState `cbor:"1,keyasint"`
	Reason    string    `cbor:"2,keyasint,omitempty"` // why it failed or was cancelled
	Waits     []Need    `cbor:"3,keyasint,omitempty"` // the needs that have not succeeded yet
	Next      int       `cbor:"4,keyasint,omitempty"` // every earlier position has a task
	Active    int       `cbor:"5,keyasint,omitempty"` // queued or running
	Succeeded int       `cbor:"6,keyasint,omitempty"`
	Failed    int       `cbor:"7,keyasint,omitempty"`
	Cancelled int       `cbor:"8,keyasint,omitempty"`
	FirstLoss string    `cbor:"9,keyasint,omitempty"` // describes the first task that did not succeed

	// From RerunLevel.
	Sparse  bool          `cbor:"125,keyasint,omitempty"` // reopened in part: only empty positions get a task
	Failing []FailingNode `cbor:"126,keyasint,omitempty"`

	Volumes []VolumeUse `cbor:"135,keyasint,omitempty"` // of its first task that succeeded

	// From ReuseLevel.
	Reused         int   `cbor:"157,keyasint,omitempty"` // of Succeeded
	LargestOutputs int64 `cbor:"158,keyasint,omitempty"` // in bytes, of a task with temporary outputs

	// From WarningsLevel.
	Warned       int    `cbor:"39,keyasint,omitempty"` // of Succeeded
	FirstWarning string `cbor:"40,keyasint,omitempty"` // names the first of them, with its message

	// LostKeys are the elements that FirstLoss names, in that order. From KeysLevel; see also lostIndexLevel.
	LostKeys []StepElement `cbor:"220,keyasint,omitempty"`

	Preemptions Preemptions `cbor:"360,keyasint,omitzero"`

	Start StartProgress `cbor:"520,keyasint,omitzero"`

	Checkpoints CheckpointProgress `cbor:"720,keyasint,omitzero"` // from RetryStateLevel

	Service ServiceProgress `cbor:"870,keyasint,omitzero"`
}

// activeJob indexes an unfinished job by namespace, oldest first.
type activeJob struct {
	Namespace string `cbor:"1,keyasint"`
	ID        JobID  `cbor:"2,keyasint"`
	Cost      int    `cbor:"3,keyasint"`
	Schedule  string `cbor:"4,keyasint,omitempty"`
}

func (a activeJob) key() string { return activeJobKey(a.Namespace, a.ID) }

type jobLedger struct {
	Last JobID `cbor:"1,keyasint"`
	Cost int   `cbor:"2,keyasint"` // of all rows in Jobs
}

const jobLedgerKey = "jobs"

var (
	// Jobs holds the jobs of all namespaces, newest first.
	Jobs = DefineTable(Table[Job]{
		Name: "jobs", Section: 140, Level: 2, Backup: BackupReplace, Key: func(j Job) string { return j.ID.Key() }, Refs: Job.addRefs,
	})

	activeJobs = DefineTable(Table[activeJob]{Name: "unfinished jobs", Section: 141, Level: 2, Backup: BackupReplace, Namespaced: true, Key: activeJob.key})
	jobLedgers = DefineTable(Table[jobLedger]{Name: "job_ledger", Section: 142, Level: 2, Backup: BackupReplace, Key: func(jobLedger) string { return jobLedgerKey }})
)

// keepLastJobID keeps a restore from giving a job's ID twice.
func keepLastJobID(tx *Tx, own View) {
	before, _ := jobLedgers.Get(own, jobLedgerKey)
	if ledger, _ := jobLedgers.Get(tx, jobLedgerKey); before.Last > ledger.Last {
		jobLedgers.Put(tx, jobLedger{before.Last, ledger.Cost})
	}
}

// SubmitJob creates a job for the command's principal. Result.First is its ID.
type SubmitJob struct {
	Plan        JobPlan  `cbor:"1,keyasint"`
	RequestHash [32]byte `cbor:"2,keyasint,omitzero"`
	Reuse       *Reuse   `cbor:"157,keyasint,omitempty"`

	Parent *ParentAttempt `cbor:"560,keyasint,omitempty"`
}

func (c *SubmitJob) validate() error { return c.Plan.Validate() }

// JobRef is the body of the commands on one job.
type JobRef struct {
	ID JobID `cbor:"1,keyasint"`
}

// The commands of jobs.
var (
	CmdSubmitJob = DefineCommand(140, "submit_job", 2, func(tx *Tx, c *SubmitJob) Result {
		if r := tx.checkParent(c.Parent); r.Code != OK {
			return r
		}
		hidden := tx.inheritedHiddenDirs(c.Parent)
		r := tx.submitJobReusing(Job{Owner: tx.Principal(), Plan: c.Plan, RequestHash: c.RequestHash}, c.Reuse)
		if r.Code == OK && len(hidden) > 0 {
			HiddenDirs.Put(tx, WorkHiddenDirs{Job: JobID(r.First), Dirs: hidden})
		}
		return r
	})
	CmdCancelJob = defineJobCommand(141, "cancel_job", func(tx *Tx, j Job) Result {
		return tx.cancelJob(j, "cancelled by "+tx.Principal())
	})
	CmdRetryJob  = defineJobCommand(142, "retry_job", (*Tx).retryJob)
	CmdDeleteJob = defineJobCommand(143, "delete_job", (*Tx).deleteJob)
	// CmdAdvanceJob is the leader's, for the jobs that JobsToAdvance returns.
	CmdAdvanceJob = defineJobCommand(144, "advance_job", (*Tx).advanceJob)
)

func defineJobCommand(t CommandType, name string, apply func(*Tx, Job) Result) CommandType {
	return DefineCommand(t, name, 2, func(tx *Tx, c *JobRef) Result {
		if j, ok := tx.editJob(c.ID); ok {
			return apply(tx, j)
		}
		return refuse(CodeNotFound, "job %s is unknown or no longer retained", c.ID)
	})
}

// editJob returns a job whose Steps may be changed.
func (m *machine) editJob(id JobID) (Job, bool) {
	j, ok := Jobs.Get(m, id.Key())
	j.Steps = slices.Clone(j.Steps)
	return j, ok
}

func (m *machine) submitJob(j Job) Result { return m.submitJobReusing(j, nil) }

// submitJobReusing takes an optional Reuse.
func (m *machine) submitJobReusing(j Job, reuse *Reuse) Result {
	if r := m.admitJob(&j.Plan, j.Owner); r.Code != OK {
		return r
	}
	var err error
	j.Pairings, err = j.Plan.Pairings()
	if err == nil {
		j.Orders, err = j.Plan.startOrders()
	}
	if err != nil {
		return refuse(CodeInvalid, "%v", err)
	}
	var reused []JobID
	if reuse != nil {
		if r := reuse.check(m, &j.Plan); r.Code != OK {
			return r
		}
		for _, source := range reuse.sources() {
			reused = append(reused, source.From)
		}
	}
	if !m.evictJobsFor(&j.Plan, reused) {
		return refuse(CodeQueueFull, "the cluster has too many unfinished jobs")
	}
	ledger, _ := jobLedgers.Get(m, jobLedgerKey)
	j.ID, j.SubmittedAt = ledger.Last+1, m.now
	j.Steps = j.Plan.newSteps()
	if reuse != nil {
		m.keepReused(&j, reuse, PlanReuse(m.tables, &j.Plan, j.Owner, reuse))
	}
	jobLedgers.Put(m, jobLedger{j.ID, ledger.Cost + j.Plan.cost()})
	return m.startJob(j)
}

func (p *JobPlan) newSteps() (steps []StepProgress) {
	for _, s := range p.Steps {
		steps = append(steps, StepProgress{State: Queued, Waits: slices.DeleteFunc(slices.Clone(s.Needs), func(n Need) bool { return n.Each })})
	}
	return steps
}

func (m *machine) startJob(j Job) Result {
	j.State, j.FinishedAt = Queued, 0
	activeJobs.Put(m, activeJob{j.Plan.Namespace, j.ID, j.Plan.cost(), j.Schedule})
	m.advanceJob(j)
	return Result{First: TaskID(j.ID)}
}

func (m *machine) planFitsNamespace(p *JobPlan) Result {
	n, _ := FindNamespace(m, p.Namespace)
	for _, s := range p.Steps {
		if shape := &s.Template().Shape; n.Quota.Headroom(NamespaceUsage{}, shape) == 0 {
			what := cmp.Or(n.Quota.ExceededKind(NamespaceUsage{}, shape), "CPU or memory")
			return refuse(CodeInvalid, "a task of step %q exceeds the whole %s quota of namespace %q: request less, or have the quota raised", s.Name, what, n.Name)
		}
	}
	if r := p.servicesFitQuota(&n); r.Code != OK {
		return r
	}
	return m.RequireNamespace(n.Name)
}

func (m *machine) cancelJob(j Job, reason string) Result {
	if j.State.Terminal() {
		return refuse(CodeConflict, "job %s has already finished (%s)", j.ID, j.State)
	}
	for i := range j.Steps {
		if !j.Steps[i].State.Terminal() {
			m.endStep(&j, i, Cancelled, reason)
		}
	}
	j.State = Cancelled
	m.storeJob(j)
	return Result{}
}

// retryJob leaves stale results in place, and must stay so for old logs. RerunJob replaces it.
func (m *machine) retryJob(j Job) Result {
	if j.State == Succeeded {
		return refuse(CodeConflict, "job %s succeeded, so there is nothing to retry", j.ID)
	}
	if !j.State.Terminal() {
		return unfinishedJob(j.ID)
	}
	if r := m.admitJob(&j.Plan, j.Owner); r.Code != OK {
		return r
	}
	for i, s := range j.Steps {
		if s.State != Succeeded {
			j.Steps[i] = StepProgress{State: Queued, Waits: s.Waits, Succeeded: s.Succeeded, Warned: s.Warned, FirstWarning: s.FirstWarning}
			for _, n := range j.Plan.Steps[i].Needs { // what failed runs again first
				if n.Any && !slices.Contains(s.Waits, n) {
					j.Steps[i].Waits = append(slices.Clip(j.Steps[i].Waits), n)
				}
			}
			if j.Plan.Steps[i].byElement() || j.orderOf(i) != nil {
				m.reopenEach(StepRef{j.ID, i})
			}
		}
	}
	return m.startJob(j)
}

func unfinishedJob(id JobID) Result {
	return refuse(CodeConflict, "job %s has not finished: wait for it, or cancel it first", id)
}

func (m *machine) deleteJob(j Job) Result {
	if !j.State.Terminal() {
		return unfinishedJob(j.ID)
	}
	if by := m.neededJobs()[j.ID]; by != 0 {
		return refuse(CodeConflict, "job %s is needed by job %s, which has not finished", j.ID, by)
	}
	m.killStopping(func(a stoppingAttempt) bool { return a.Charge.Step.Job == j.ID }) // nothing would show them
	m.forgetJob(j)
	return Result{}
}

// neededJobs maps jobs to an unfinished job that depends on them.
func (m *machine) neededJobs() map[JobID]JobID {
	needed := map[JobID]JobID{}
	for a := range activeJobs.Scan(m, "", "") {
		j, _ := Jobs.Get(m, a.ID.Key())
		j.Plan.markNeeds(needed, j.ID)
	}
	return needed
}

func (p *JobPlan) markNeeds(needed map[JobID]JobID, by JobID) {
	for _, s := range p.Steps {
		for _, n := range s.Needs {
			needed[n.Job] = by
		}
	}
}

// evictJobsFor makes space for a new job, and reports whether there is enough. It
// frees more than it must, so that few submissions pay for the scan.
func (m *machine) evictJobsFor(p *JobPlan, reused []JobID) bool {
	ledger, _ := jobLedgers.Get(m, jobLedgerKey)
	cost := ledger.Cost + p.cost()
	if cost <= maxJobBytes {
		return true
	}
	needed := m.neededJobs()
	p.markNeeds(needed, ledger.Last+1)
	for _, id := range reused {
		needed[id] = ledger.Last + 1
	}
	// Before level 3 all namespaces shared one line, so one could push out another's jobs.
	type holder struct {
		cost      int
		evictable []Job // oldest first
	}
	var holders []*holder
	byNamespace := map[string]*holder{}
	holderOf := func(namespace string) *holder {
		if m.cluster.Level < jobEvictionLevel {
			namespace = ""
		}
		if byNamespace[namespace] == nil {
			byNamespace[namespace] = new(holder)
			holders = append(holders, byNamespace[namespace])
		}
		return byNamespace[namespace]
	}
	holderOf(p.Namespace).cost = p.cost()
	for _, j := range slices.Backward(Jobs.List(m, "")) {
		h := holderOf(j.Plan.Namespace)
		if h.cost += j.Plan.cost(); j.State.Terminal() && needed[j.ID] == 0 {
			h.evictable = append(h.evictable, j)
		}
	}
	share := maxJobBytes / (2 * len(holders)) // is safe even while the others cannot give way
	for cost > maxJobBytes-maxJobBytes/64 {
		holders = slices.DeleteFunc(holders, func(h *holder) bool { return len(h.evictable) == 0 || h.cost <= share })
		if len(holders) == 0 {
			break
		}
		h := slices.MaxFunc(holders, func(a, b *holder) int { return cmp.Compare(a.cost, b.cost) })
		j := h.evictable[0]
		h.cost, h.evictable, cost = h.cost-j.Plan.cost(), h.evictable[1:], cost-j.Plan.cost()
		m.forgetJob(j)
	}
	return cost <= maxJobBytes
}

func (m *machine) forgetJob(j Job) {
	for page := range jobPages.Scan(m, sortableKey(uint64(j.ID)), "") {
		jobPages.Delete(m, page.key())
	}
	m.forgetSrunSteps(&j)
	Jobs.Delete(m, j.ID.Key())
	m.forgetHiddenDirs(WorkHiddenDirs{Job: j.ID})
	ledger, _ := jobLedgers.Get(m, jobLedgerKey)
	jobLedgers.Put(m, jobLedger{ledger.Last, ledger.Cost - j.Plan.cost()})
}

// forgetJobsOf forgets the jobs of a namespace that is being deleted.
func (m *machine) forgetJobsOf(namespace string) {
	for j := range Jobs.Scan(m, "", "") {
		if j.Plan.Namespace == namespace {
			m.forgetJob(j)
		}
	}
}
