package fsm

// This file has which steps wait for a LingeringAttempt.

// maxTracedNeeds bounds the work of lingeringOfNeed, which runs for each need of each waiting step.
const maxTracedNeeds = 256

// lingeringOfNeed returns an attempt that keeps a need for an end from being met. A step is cancelled
// without waiting for what it needs, so the search continues with the needs of cancelled steps.
func lingeringOfNeed(r Reader, j *Job, n Need) (LingeringAttempt, bool) {
	needsEnd := n.Any || n.Failed
	if !needsEnd || LingeringAttempts.Len(r) == 0 {
		return LingeringAttempt{}, false
	}
	type jobNeed struct {
		job  *Job
		need Need
	}
	queue := []jobNeed{{j, n}}
	traced := map[StepRef]bool{}
	for i := 0; i < len(queue); i++ {
		if a, lingers := lingeringOfNeeded(r, queue[i].job, queue[i].need); lingers {
			return a, true
		}
		needed, steps := neededSteps(r, queue[i].job, queue[i].need)
		for _, step := range steps {
			ref := StepRef{needed.ID, step}
			if needed.Steps[step].Cancelled == 0 || traced[ref] {
				continue
			}
			traced[ref] = true
			for _, earlier := range needed.Plan.Steps[step].Needs {
				if len(queue) == maxTracedNeeds {
					break
				}
				if !earlier.Started {
					queue = append(queue, jobNeed{needed, earlier})
				}
			}
		}
	}
	return LingeringAttempt{}, false
}

// neededSteps returns the job and the steps that a need names. A task has none.
func neededSteps(r Reader, j *Job, n Need) (needed *Job, steps []int) {
	if n.IsStep() {
		return j, []int{n.Step}
	}
	other, _ := Jobs.Get(r, n.Job.Key())
	for step := range other.Steps {
		steps = append(steps, step)
	}
	return &other, steps
}

// lingeringOfNeeded returns an attempt of the task, step, job or element that a need names.
func lingeringOfNeeded(r Reader, j *Job, n Need) (LingeringAttempt, bool) {
	switch {
	case n.Task != 0:
		return LingeringOfTask(r, n.Task)
	case n.IsStep():
		return findLingering(r, func(a LingeringAttempt) bool { return a.Step == StepRef{j.ID, n.Step} })
	}
	return findLingering(r, func(a LingeringAttempt) bool {
		isElement := a.Step.Step == 0 && a.Position == n.Element-1
		return a.Step.Job == n.Job && (n.Element == 0 || isElement)
	})
}

// lingeringOfNamesake returns an attempt that keeps a singleton waiting.
func lingeringOfNamesake(r Reader, j *Job) (LingeringAttempt, bool) {
	if LingeringAttempts.Len(r) == 0 {
		return LingeringAttempt{}, false
	}
	namesakes := namesakesOf(j, j.Plan.Steps[0].Template().Shape.IsSlurm())
	return findLingering(r, func(a LingeringAttempt) bool { return a.Namesakes == namesakes && a.Step.Job != j.ID })
}

// lingeringOfEarlierRun returns an attempt that keeps a step from creating tasks, although its conditions are met.
func lingeringOfEarlierRun(r Reader, j *Job, step int) (LingeringAttempt, bool) {
	if a, lingers := lingeringOfRetry(r, StepRef{j.ID, step}); lingers {
		return a, true
	}
	return lingeringOfOtherTick(r, j)
}

// lingeringOfOtherTick returns an attempt of another job of the same schedule, unless its jobs may overlap.
func lingeringOfOtherTick(r Reader, j *Job) (LingeringAttempt, bool) {
	if j.Schedule == "" {
		return LingeringAttempt{}, false
	}
	s, _ := Schedules.Get(r, j.Plan.Namespace+"/"+j.Schedule)
	if s.Rules.Overlap == OverlapAllow {
		return LingeringAttempt{}, false
	}
	return findLingering(r, func(a LingeringAttempt) bool {
		other, _ := Jobs.Get(r, a.Step.Job.Key())
		return other.ID != j.ID && other.Schedule == j.Schedule && other.Plan.Namespace == j.Plan.Namespace
	})
}

// lingeringOfRetry returns an attempt of an element that is to get a new task.
func lingeringOfRetry(r Reader, step StepRef) (LingeringAttempt, bool) {
	return findLingering(r, func(a LingeringAttempt) bool {
		if a.Step != step {
			return false
		}
		element := FindJobTask(r, step, a.Position)
		return element.ID == 0 && !element.skipped()
	})
}

// AwaitedLingering returns an attempt for which a step waits.
func AwaitedLingering(r Reader, j *Job, step int) (a LingeringAttempt, found bool) {
	s := &j.Steps[step]
	if s.State.Terminal() || LingeringAttempts.Len(r) == 0 {
		return a, false
	}
	for _, n := range s.Waits {
		if a, found = lingeringOfNeed(r, j, n); found {
			return a, true
		}
	}
	if s.Start.Behind != 0 {
		return lingeringOfNamesake(r, j)
	}
	return lingeringOfEarlierRun(r, j, step)
}
