package fsm

import "slices"

// otherWriters is what a namespace's other jobs with temporary outputs need of its storage quota.
type otherWriters struct {
	jobs          []Job
	expectedBytes int64 // of their queued and running tasks
	largestBytes  int64 // of their outputs so far
	measuring     bool  // one of those tasks is the first of its step
	busy          bool  // they have a task that writes or reads temporary outputs
}

func (m *machine) otherWritersThan(j *Job) (others otherWriters) {
	if m.cluster.Level < sharedPacingLevel {
		return others
	}
	for a := range activeJobs.Scan(m, j.Plan.Namespace+"/", "") {
		other, _ := Jobs.Get(m, a.ID.Key())
		if other.ID == j.ID || !other.Plan.HasTemporaryOutputs() {
			continue
		}
		others.jobs = append(others.jobs, other)
		for i, s := range other.Steps {
			plan := &other.Plan.Steps[i]
			others.largestBytes = max(others.largestBytes, s.LargestOutputs)
			if s.Active == 0 || m.isHeld(plan) {
				continue
			}
			others.busy = others.busy || plan.Temporary || other.Plan.readsTemporary(i)
			if plan.Temporary {
				others.expectedBytes += int64(s.Active) * other.expectedOutputs(i)
				others.measuring = others.measuring || s.LargestOutputs == 0
			}
		}
	}
	return others
}

// readsTemporary reports whether a step's tasks free space when they succeed.
func (p *JobPlan) readsTemporary(step int) bool {
	return slices.ContainsFunc(p.Steps[step].Sources, func(source StepRef) bool {
		return source.Job == 0 && source.Step >= 0 && source.Step < len(p.Steps) && p.Steps[source.Step].Temporary
	})
}

// mayMeasure reports whether a step may start the task that shows the size of its outputs. One
// that frees nothing must leave the space that the others' readers need.
func (m *machine) mayMeasure(j *Job, step int, others otherWriters) bool {
	if others.measuring {
		return false
	}
	free := j.Plan.StorageQuota - BlobUsage(m, j.Plan.Namespace) - others.expectedBytes
	return others.largestBytes == 0 || j.Plan.readsTemporary(step) || free >= 2*others.largestBytes
}

// mayTakeLastSpace reports whether a step may start a task that does not fit with space to spare.
// One task of the namespace does that at a time, and one that frees space goes first.
func (m *machine) mayTakeLastSpace(j *Job, step int, others otherWriters) bool {
	if others.busy {
		return false
	}
	return j.Plan.readsTemporary(step) || !slices.ContainsFunc(others.jobs, m.wouldStartReader)
}

func (m *machine) wouldStartReader(j Job) bool {
	for step := range j.Steps {
		isDue := j.Plan.readsTemporary(step) && m.dueMove(&j, step).release > 0
		if isDue && (!j.Plan.paced(step) || m.onlyWayForward(&j, step)) {
			return true
		}
	}
	return false
}
