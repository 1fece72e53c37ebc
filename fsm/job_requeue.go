package fsm

// RequeueTasks stops running tasks of a job, each with its grace, and queues them again. That uses no retry.
type RequeueTasks struct {
	ID    JobID    `cbor:"1,keyasint"`
	Tasks []TaskID `cbor:"2,keyasint"`
}

// CmdRequeueTasks requeues all of the tasks or none. It passes over one that is queued already.
var CmdRequeueTasks = DefineCommand(59, "requeue_tasks", SlurmLevel, func(tx *Tx, c *RequeueTasks) Result {
	for _, id := range c.Tasks {
		switch t := tx.tasks.get(id); {
		case t == nil || t.shape.Step.Job != c.ID || t.state.Terminal():
			return refuse(CodeConflict, "job %s has no unfinished task %s: use holdfast job retry for one that has ended", c.ID, id)
		case t.shape.OnLost == OnLostFail:
			return refuse(CodeInvalid, "task %s must not run twice, because it has --no-requeue or --on-lost fail", id)
		case t.owner.name != tx.Principal() && tx.mustNotRepeat(t):
			return refuse(CodeInvalid, "task %s writes to %s, and its owner has not allowed it to run twice: ask its owner, or cancel it", id, DescribeSharedState(&t.shape.Shape, t.spec))
		}
	}
	for _, id := range c.Tasks {
		if t := tx.tasks.get(id); t.state == Running {
			tx.askRequeue(t, "requeued by "+tx.Principal())
		}
	}
	return Result{}
})

// restartsAfter returns the JobTask.Restarts of an element whose task is dropped.
func (m *machine) restartsAfter(plan *StepPlan, dropped JobTask) int64 {
	if !plan.Start.OrderOnly || dropped.End == 0 {
		return dropped.Restarts
	}
	restarts := dropped.Restarts + 1
	if t := m.tasks.get(dropped.ID); t != nil {
		restarts += int64(m.requeuesOf(t)) + t.preemptions().Count
	}
	return restarts
}

// HasBegun reports whether a node has had any of a job's tasks.
func (s *State) HasBegun(j *Job) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.hasBegun(j)
}

func (m *machine) hasBegun(j *Job) bool {
	for step := range j.Steps {
		for _, element := range JobTasks(m, StepRef{j.ID, step}, 0) {
			if t := m.tasks.get(element.ID); t == nil || t.attempt > 0 {
				return true
			}
		}
	}
	return false
}

// repeatsUnasked reports whether a command would run a job again only because it is stale, although it must run once.
func (m *machine) repeatsUnasked(j *Job, c *RerunJob) bool {
	return m.cluster.Level >= SlurmLevel && c.onlyStale() && j.Plan.Steps[0].Template().RunsOnce() && m.hasBegun(j)
}

func (c *RerunJob) onlyStale() bool { return !c.Unsuccessful && len(c.Steps) == 0 }
