package fsm

import (
	"cmp"
	"slices"
)

// eachWindow bounds how far past its first undecided element a step with Each needs
// looks for others that can start.
const eachWindow = 16384

func (s *StepPlan) byElement() bool {
	return slices.ContainsFunc(s.Needs, func(n Need) bool { return n.Each })
}

func (p *JobPlan) featureLevel() uint32 {
	if p.StorageQuota != 0 || slices.ContainsFunc(p.Steps, func(s StepPlan) bool { return s.Temporary || s.MaxOutputBytes != 0 }) {
		return ReuseLevel
	}
	for _, s := range p.Steps {
		if len(s.SourceDirs) > 0 || slices.ContainsFunc(s.Needs, func(n Need) bool { return n.Any || n.Each }) {
			return 3
		}
	}
	return 2
}

func (c *SubmitJob) featureLevel() uint32 {
	return max(c.Plan.featureLevel(), levelIf(c.Reuse != nil, ReuseLevel))
}

// eachScan is where the elements of a step with Each needs stand.
type eachScan struct {
	ready []int // positions that can start
	next  int   // every earlier position has a task or is dead
	dead  int   // how many between the step's Next and next can never start
}

func (m *machine) scanEach(j *Job, step, limit int) eachScan {
	plan, scan := &j.Plan.Steps[step], eachScan{next: j.Steps[step].Next}
	from := scan.next
	const ready, waiting, dead = 0, 1, 2
	status := make([]byte, min(eachWindow, plan.Size()-from))
	for _, n := range plan.Needs {
		if !n.Each {
			continue
		}
		source, progress := j, StepProgress{State: Cancelled}
		if n.Job != 0 {
			other, _ := Jobs.Get(m, n.Job.Key())
			source = &other
		}
		if source.Plan.Namespace == j.Plan.Namespace && n.Step < len(source.Steps) {
			progress = source.Steps[n.Step]
		}
		for position, t := range jobElements(m.tables, StepRef{source.ID, n.Step}, from) {
			i := position - from
			if i == len(status) {
				break
			}
			switch {
			case t.End == Succeeded:
			case progress.State.Terminal(), position < progress.Next && (t.ID == 0 || t.End != 0): // later ones await a retry
				status[i] = dead
			default:
				status[i] = max(status[i], waiting)
			}
		}
	}
	for position, t := range jobElements(m.tables, StepRef{j.ID, step}, from) {
		switch i := position - from; {
		case i == len(status), position > scan.next && len(scan.ready) >= limit:
			return scan
		case position == scan.next && t.ID != 0:
			scan.next++
		case position == scan.next && status[i] == dead:
			scan.next, scan.dead = scan.next+1, scan.dead+1
		case t.ID == 0 && status[i] == ready && len(scan.ready) < limit:
			scan.ready = append(scan.ready, position)
		}
	}
	return scan
}

// passEach moves a step past its decided elements.
func (m *machine) passEach(j *Job, step int) {
	s, scan := &j.Steps[step], m.scanEach(j, step, 0)
	if s.Next, s.Cancelled = scan.next, s.Cancelled+scan.dead; scan.dead > 0 {
		s.FirstLoss = cmp.Or(s.FirstLoss, "the task of the same index that one of its tasks needs did not succeed")
	}
}

// reopenEach forgets a step's tasks that did not succeed. Its tasks start in any
// order, so only an empty position shows that one is still to run.
func (m *machine) reopenEach(ref StepRef) {
	for page := range jobPages.Scan(m, sortableKey(uint64(ref.Job), uint64(ref.Step)), "") {
		page.Tasks = slices.Clone(page.Tasks)
		for i, t := range page.Tasks {
			if t.End != Succeeded {
				page.Tasks[i] = JobTask{}
			}
		}
		jobPages.Put(m, page)
	}
}

// RetryJobWith retries a job with new specs for some steps.
type RetryJobWith struct {
	ID    JobID    `cbor:"1,keyasint"`
	Specs [][]byte `cbor:"2,keyasint"` // by step; an empty one stays as it is
}

// CmdRetryJobWith applies a RetryJobWith.
var CmdRetryJobWith = DefineCommand(150, "retry_job_with", 3, func(tx *Tx, c *RetryJobWith) Result {
	j, ok := tx.editJob(c.ID)
	if !ok || len(c.Specs) != len(j.Steps) {
		return refuse(CodeNotFound, "job %s is unknown or no longer retained", c.ID)
	}
	if r := tx.replaceSpecs(&j, c.Specs); r.Code != OK {
		return r
	}
	return tx.retryJob(j)
})
