package fsm

import (
	"slices"
	"time"
)

// UpdateJob changes unfinished steps, with their queued and running tasks. Zero fields
// change nothing.
type UpdateJob struct {
	ID          JobID         `cbor:"1,keyasint"`
	Steps       []int         `cbor:"2,keyasint"`
	RunTimeout  time.Duration `cbor:"3,keyasint,omitempty"`
	Priority    *uint8        `cbor:"4,keyasint,omitempty"`
	MaxParallel *int          `cbor:"5,keyasint,omitempty"` // 0 is no limit

	Limits TaskLimits `cbor:"29,keyasint,omitzero"` // attempts that have begun keep theirs
	Held   *bool      `cbor:"30,keyasint,omitempty"`

	LostAfter time.Duration `cbor:"700,keyasint,omitempty"` // an attempt that may be running never gets less than it has
	Operator  bool          `cbor:"701,keyasint,omitempty"` // the principal may change what is locked
	Lock      bool          `cbor:"702,keyasint,omitempty"` // with Operator: lock the fields that this sets
}

func (c *UpdateJob) featureLevel() uint32 {
	return max(levelIf(c.Limits != TaskLimits{} || c.Held != nil, SteeringLevel), c.Limits.featureLevel(),
		levelIf(c.Operator || c.Lock, LockLevel), levelIf(c.LostAfter != 0, NewToleranceLevel))
}

// CmdUpdateJob applies an UpdateJob.
var CmdUpdateJob = DefineCommand(27, "update_job", RerunLevel, func(tx *Tx, c *UpdateJob) Result {
	j, ok := tx.editJob(c.ID)
	if !ok {
		return refuse(CodeNotFound, "job %s is unknown or no longer retained", c.ID)
	}
	j.Plan.Steps = slices.Clone(j.Plan.Steps)
	specs := make([][]byte, len(j.Steps))
	var changed []int
	releases := c.Held != nil && !*c.Held
	for step := range j.Steps {
		if releases && j.Steps[step].State.Terminal() { // it may have ended while held, and may be retried
			specs[step] = j.releaseEnded(step, c)
		}
		if j.Steps[step].State.Terminal() || !slices.Contains(c.Steps, step) {
			continue
		}
		changed = append(changed, step)
		if r := tx.settleLocks(&j, step, c); r.Code != OK {
			return r
		}
		spec := j.Plan.Steps[step].Template()
		c.Change(spec)
		if r := tx.fitsQuota(&spec.Shape); r.Code != OK && c.Limits != (TaskLimits{}) {
			return r
		}
		specs[step], _ = Marshal(spec) // it was decoded from CBOR
		if c.MaxParallel != nil {
			j.Plan.Steps[step].MaxParallel = *c.MaxParallel
		}
	}
	if len(changed) == 0 {
		return refuse(CodeConflict, "job %s has no unfinished step to change", j.ID)
	}
	if r := tx.replaceSpecs(&j, specs); r.Code != OK {
		return r
	}
	for _, step := range changed {
		tx.withdrawExcess(&j, step)
		tx.withdrawHeld(&j, step)
		for _, element := range JobTasks(tx, StepRef{j.ID, step}, 0) {
			if element.End == 0 {
				t := tx.tasks.get(element.ID)
				tx.updateTask(t, c)
				tx.recallUpdated(t, c)
			}
		}
		tx.recallExcessBatches(StepRef{j.ID, step}, j.Plan.Steps[step].MaxParallel)
	}
	return tx.startJob(j)
})

// recallUpdated recalls a task's attempt if an update means that it should not begin.
func (m *machine) recallUpdated(t *task, c *UpdateJob) {
	switch {
	case t == nil || t.state != Running:
	case t.early:
		m.recall(t, "its job was changed before it began", c.Limits)
	case t.shape.Held:
		m.recall(t, "its job was held before it began", c.Limits)
	case c.Limits != TaskLimits{}:
		m.recall(t, "its job's limits were changed before it began", c.Limits)
	}
}

// recallExcessBatches ends a step's batches beyond maxParallel after their current tasks.
func (m *machine) recallExcessBatches(step StepRef, maxParallel int) {
	if maxParallel == 0 {
		return
	}
	var batches []taskBatch
	for _, n := range m.nodeOrder {
		for _, b := range n.batches {
			if m.tasks.get(b.Tasks[0]).shape.Step == step {
				batches = append(batches, b)
			}
		}
	}
	for _, b := range batches[min(maxParallel, len(batches)):] {
		for _, id := range b.Tasks {
			m.recall(m.tasks.get(id), "its job's max_parallel was lowered before it began", TaskLimits{})
		}
	}
}

// withdrawExcess takes back a step's last tasks beyond MaxParallel that have never run.
// Their elements get new tasks later.
func (m *machine) withdrawExcess(j *Job, step int) {
	limit := j.Plan.Steps[step].maxActive()
	excess := j.Steps[step].Active - limit
	if limit == 0 || excess <= 0 {
		return
	}
	var unstarted []int
	for position, element := range JobTasks(m, StepRef{j.ID, step}, 0) {
		if t := m.tasks.get(element.ID); t != nil && m.untried(t) {
			unstarted = append(unstarted, position)
		}
	}
	m.reopenStep(j, step, unstarted[max(0, len(unstarted)-excess):])
}

func (m *machine) isHeld(step *StepPlan) bool {
	return m.cluster.Level >= HoldLevel && step.Template().Shape.Held
}

// withdrawHeld cancels the untried tasks of a held array, to free the queue. Their elements get
// new tasks after the release.
func (m *machine) withdrawHeld(j *Job, step int) {
	if plan := &j.Plan.Steps[step]; len(plan.Array) == 0 || !m.isHeld(plan) {
		return
	}
	var unstarted []int
	for position, element := range JobTasks(m, StepRef{j.ID, step}, 0) {
		t := m.tasks.get(element.ID)
		if t == nil {
			continue
		}
		presumedUnstarted := t.awaitsTurn && m.cluster.Level < RecallLevel // as older replicas do
		if presumedUnstarted || m.untried(t) {
			unstarted = append(unstarted, position)
		}
	}
	if len(unstarted) > 0 {
		m.reopenStep(j, step, unstarted)
	}
}

// withdrawReturned is withdrawHeld and withdrawExcess after a worker has given tasks of a step back.
func (m *machine) withdrawReturned(ref StepRef) {
	j, ok := m.editJob(ref.Job)
	if !ok || uint(ref.Step) >= uint(len(j.Steps)) {
		return
	}
	m.withdrawHeld(&j, ref.Step)
	if m.cluster.Level >= EarlyLevel {
		m.withdrawExcess(&j, ref.Step)
	}
	m.advanceJob(j)
}
