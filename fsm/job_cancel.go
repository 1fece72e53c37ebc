package fsm

import (
	"errors"
	"iter"
	"slices"
)

// CancelElements cancels some elements of a step, also those that have no task yet. Such
// an element is skipped: its JobTask is Cancelled, and has no ID. Result.Count is the
// number of elements that had not ended.
type CancelElements struct {
	ID        JobID `cbor:"1,keyasint"`
	Step      int   `cbor:"2,keyasint,omitempty"`
	Positions []int `cbor:"3,keyasint"` // ascending
}

func (c *CancelElements) validate() error {
	for i, position := range c.Positions {
		if position < 0 || i > 0 && position <= c.Positions[i-1] {
			return errors.New("the positions are not in ascending order")
		}
	}
	if len(c.Positions) == 0 {
		return errors.New("no position is given")
	}
	return nil
}

// CmdCancelElements applies a CancelElements.
var CmdCancelElements = DefineCommand(53, "cancel_elements", CancelElementsLevel, func(tx *Tx, c *CancelElements) Result {
	j, ok := tx.editJob(c.ID)
	if !ok || uint(c.Step) >= uint(len(j.Steps)) {
		return refuse(CodeNotFound, "job %s is unknown or no longer retained", c.ID)
	}
	if c.Positions[len(c.Positions)-1] >= j.Plan.Steps[c.Step].Size() {
		return refuse(CodeInvalid, "the step has %d elements", j.Plan.Steps[c.Step].Size())
	}
	s, ref := &j.Steps[c.Step], StepRef{j.ID, c.Step}
	if s.State.Terminal() {
		return Result{}
	}
	var cancel Cancel
	var skipped []int
	order := j.orderOf(c.Step)
	for _, position := range c.Positions {
		switch t := FindJobTask(tx, ref, position); {
		case t.End != 0:
		case t.ID != 0:
			cancel.Tasks = append(cancel.Tasks, t.ID)
		case order.rank(position) >= s.Next: // an earlier one without a task is dead, and counted
			skipped = append(skipped, position)
		}
	}
	tx.skipElements(&j, c.Step, skipped)
	Jobs.Put(tx, j)
	tx.applyCancel(&cancel) // which counts them in the stored job
	j, _ = tx.editJob(c.ID)
	tx.advanceJob(j)
	return Result{Count: uint32(len(skipped) + len(cancel.Tasks))}
})

// skipElements cancels elements that have no task.
func (m *machine) skipElements(j *Job, step int, positions []int) {
	s, ref, skipped := &j.Steps[step], StepRef{j.ID, step}, JobTask{End: Cancelled}
	m.recordJobTasks(ref, positions, skipped)
	for _, position := range positions {
		s.Sparse = true
		m.countJobTask(s, j, StepElement{ref, position}, skipped)
	}
}

// skipped reports whether the element was cancelled before it had a task.
func (t JobTask) skipped() bool { return t.ID == 0 && t.End != 0 }

// skippedPositions yields a step's skipped elements, which JobTasks leaves out.
func skippedPositions(r Reader, step StepRef) iter.Seq[int] {
	return func(yield func(int) bool) {
		for page := range jobPages.Scan(r, sortableKey(uint64(step.Job), uint64(step.Step)), "") {
			for i, t := range page.Tasks {
				if t.skipped() && !yield(page.Number*jobPageSize+i) {
					return
				}
			}
		}
	}
}

// dropSkipped lets the skipped elements that a rerun selects run after all.
func (r *Rerun) dropSkipped(step int) {
	s := &r.steps[step]
	for position := range skippedPositions(r.view, StepRef{r.job.ID, step}) {
		if r.cmd.selects(step, position, JobTask{End: Cancelled}) {
			s.dropped = append(s.dropped, position)
			s.reopens = true
		}
	}
	slices.Sort(s.dropped)
}
