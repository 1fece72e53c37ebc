package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// A service is a step whose one task runs for as long as other steps, its users, need it. The
// instance is the attempt that became ready. Users may depend on what it has in memory, so it is
// never replaced: if it ends early the job fails, and a retry runs all its users again.
// Until an attempt is ready it has had no user, and is retried like any other.

// ServiceProgress is where a service stands. A rerun resets it.
type ServiceProgress struct {
	Attempt  uint32 `cbor:"1,keyasint,omitempty"` // the instance; 0 until an attempt is ready
	Stopping bool   `cbor:"2,keyasint,omitempty"` // its users have ended, and it has been dismissed
}

// ServiceEndedEarly is the message of a service whose command has exited although nobody stopped it.
const ServiceEndedEarly = "the service ended before the steps that use it: keep its server in the foreground"

// CmdServiceReady makes an attempt its step's instance. It does nothing if the attempt has ended.
var CmdServiceReady = DefineCommand(117, "service_ready", ServiceStepLevel, func(tx *Tx, c *AttemptRef) Result {
	t := tx.tasks.get(c.Task)
	if t == nil || t.state != Running || t.attempt != c.Attempt {
		return Result{}
	}
	progress, isService := tx.serviceOf(t)
	if !isService || progress.Attempt != 0 {
		return Result{}
	}
	j, _ := tx.editJob(t.shape.Step.Job)
	j.Steps[t.shape.Step.Step].Service.Attempt = t.attempt
	tx.advanceJob(j)
	return Result{}
})

// ServingAttempt returns the attempt, with its node, that serves a step of a user task's job to that
// task. It never returns another instance than the one for which the task was created. The error
// says why there is none, in words for the task's owner.
func (s *State) ServingAttempt(user TaskID, step string) (Assignment, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(user)
	if t == nil {
		return Assignment{}, fmt.Errorf("task %s is no longer retained", user)
	}
	j, _ := Jobs.Get(s.m, t.shape.Step.Job.Key())
	service := slices.IndexFunc(j.Plan.Steps, func(p StepPlan) bool { return p.Name == step })
	if service < 0 || !slices.Contains(j.Plan.Steps[t.shape.Step.Step].Uses, service) {
		return Assignment{}, fmt.Errorf("task %s does not use a step %q", user, step)
	}
	instance := cmp.Or(s.m.instanceOf(&j, service), s.m.stoppingInstanceOf(&j, service))
	if instance == nil || instance.id > user { // a user is created after its instance
		return Assignment{}, fmt.Errorf("the service %s has ended", step)
	}
	return Assignment{Task: instance.id, Attempt: instance.attempt, Node: instance.view().Node}, nil
}

// serviceOf returns the progress of the service whose current task is t.
func (m *machine) serviceOf(t *task) (_ ServiceProgress, ok bool) {
	ref := t.shape.Step
	if !t.shape.Service || FindJobTask(m, ref, 0).ID != t.id {
		return ServiceProgress{}, false
	}
	j, _ := Jobs.Get(m, ref.Job.Key())
	return j.Steps[ref.Step].Service, true
}

// instanceOf returns a service's task while its instance runs, and otherwise nil.
func (m *machine) instanceOf(j *Job, service int) *task {
	t := m.tasks.get(FindJobTask(m, StepRef{j.ID, service}, 0).ID)
	if t == nil || t.state != Running || t.attempt != j.Steps[service].Service.Attempt {
		return nil
	}
	return t
}

// stoppingInstanceOf returns the task of a service that was cancelled with its job, while its instance is stopping.
func (m *machine) stoppingInstanceOf(j *Job, service int) *task {
	t, s := m.tasks.get(FindJobTask(m, StepRef{j.ID, service}, 0).ID), &j.Steps[service]
	if t == nil || s.State != Cancelled || !m.stopping(t) || t.attempt != s.Service.Attempt {
		return nil
	}
	return t
}

// hasStoppingUsers reports whether a cancelled user of a service may still send it something.
func (m *machine) hasStoppingUsers(j *Job, service int) bool {
	return slices.ContainsFunc(m.stoppingInJobs(), func(a stoppingAttempt) bool {
		step := a.Charge.Step
		return step.Job == j.ID && step.Step < len(j.Steps) && slices.Contains(j.Plan.Steps[step.Step].Uses, service)
	})
}

// ServesStoppingUsers reports whether a service was cancelled with its job, and has users that are still stopping.
// Its node then lets it run on.
func (s *State) ServesStoppingUsers(service StepRef) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	j, _ := Jobs.Get(s.m, service.Job.Key())
	return service.Step < len(j.Steps) && s.m.stoppingInstanceOf(&j, service.Step) != nil && s.m.hasStoppingUsers(&j, service.Step)
}

// failEndedService fails a service's task, unless it was dismissed and has succeeded, or may have
// another attempt. The task has its result.
func (m *machine) failEndedService(t *task) (failed bool) {
	progress, isService := m.serviceOf(t)
	result := *t.result
	switch {
	case !isService, result.Success() && progress.Stopping, !result.Success() && progress.Attempt == 0:
		return false
	case result.Success():
		result.ExitCode, result.Message = ExitUnpublished, ServiceEndedEarly
		t.result = &result
	}
	switch result.Reason {
	case EndLost, EndShutdown, EndCancelled, EndRequeued:
		t.lost++
		m.finish(t, Failed, EndLost)
	case EndPreempted:
		m.onPreemption(t)
		m.finish(t, Failed, EndPreempted)
	default:
		t.failures++
		m.finish(t, Failed, result.Reason)
	}
	return true
}

// serviceMove is what the rules of services decide for a service or a user, ahead of all other rules.
func (m *machine) serviceMove(j *Job, step int) (move stepMove, decided bool) {
	plan, s := &j.Plan.Steps[step], &j.Steps[step]
	for _, service := range plan.Uses {
		if end := m.earlyEndOf(j, service); end != 0 {
			return stepMove{end: Cancelled, reason: fmt.Sprintf("it uses the service %s, which %s", j.Plan.Steps[service].Name, pastTense(end))}, true
		}
	}
	if !plan.Serves {
		return move, false
	}
	users := j.Plan.UsersOf(step)
	hasUsers := slices.ContainsFunc(users, func(user int) bool { return !j.Steps[user].isOver() })
	switch {
	case m.earlyEndOf(j, step) != 0:
		return stepMove{end: Failed, reason: cmp.Or(s.FirstLoss, "the cluster was restored while it ran")}, true
	case s.Service.Stopping:
		return move, s.Active > 0
	case hasUsers && m.blocksDrain(j, step):
		return stepMove{end: Failed, reason: "its node is being drained, and no other can run the steps that use it"}, true
	case hasUsers:
		return move, false
	case s.Service.Attempt != 0:
		awaitsUsers := m.cluster.Level >= stoppingUsersLevel && m.hasStoppingUsers(j, step)
		return stepMove{dismiss: !awaitsUsers}, true
	case slices.ContainsFunc(users, func(user int) bool { return j.Steps[user].State != Succeeded }):
		return stepMove{end: Cancelled, reason: "no step is left to use it"}, true
	}
	if !slices.ContainsFunc(users, func(user int) bool { return j.Plan.Steps[user].Size() > 0 }) {
		return stepMove{end: Succeeded, reason: "it did not run, because the steps that use it found no items"}, true
	}
	return stepMove{end: Succeeded, reason: "it did not run, because the steps that use it were reused"}, true
}

// isOver reports whether a step will start no more tasks, and has none left.
func (s *StepProgress) isOver() bool { return s.State.Terminal() || s.Start.Never != "" }

// earlyEndOf returns Failed or Cancelled for a service that has ended without success, or is about to, and otherwise 0.
func (m *machine) earlyEndOf(j *Job, service int) TaskState {
	s := &j.Steps[service]
	switch {
	case s.State == Succeeded:
		return 0
	case s.State.Terminal():
		return s.State
	case s.Failed+s.Cancelled > 0:
		return Failed
	case s.Active > 0 && s.Service.Attempt != 0 && m.instanceOf(j, service) == nil: // a restore has queued its task again
		return Failed
	}
	return 0
}

// awaitsServices reports whether a step must not create tasks yet: a user until its services are
// ready, and a service until it is needed.
func (m *machine) awaitsServices(j *Job, step int) bool {
	plan := &j.Plan.Steps[step]
	return len(j.UnreadyServices(step)) > 0 || plan.Serves && !m.isNeeded(j, step)
}

// UnreadyServices returns the services that a step uses, and that are not ready.
func (j *Job) UnreadyServices(step int) []int {
	return slices.DeleteFunc(slices.Clone(j.Plan.Steps[step].Uses), func(service int) bool { return j.Steps[service].Service.Attempt != 0 })
}

// isNeeded reports whether some step waits only for a service, and for others that can start too.
func (m *machine) isNeeded(j *Job, service int) bool {
	for step := range j.Steps {
		if j.Plan.Steps[step].Serves {
			continue
		}
		services := j.Plan.ServicesOf(step)
		othersWait := slices.ContainsFunc(services, func(other int) bool { return len(j.Steps[other].Waits) > 0 })
		if slices.Contains(services, service) && !othersWait && m.ownMove(j, step).release > 0 {
			return true
		}
	}
	return false
}

// dismissService has the instance stopped. Its node then reports a success, unless it had ended already.
func (m *machine) dismissService(j *Job, service int) {
	m.dismiss(m.instanceOf(j, service), "the steps that use it have ended")
	j.Steps[service].Service.Stopping = true
}

// restartServices selects the services whose users would otherwise run against two instances, or
// twice against one. It reports whether it found any.
func (r *Rerun) restartServices() (found bool) {
	for user := range r.steps {
		for _, service := range r.job.Plan.Steps[user].Uses {
			progress := &r.job.Steps[service]
			hasEnded := progress.State.Terminal() || progress.Service.Stopping
			restarts := len(r.steps[user].dropped) > 0 || r.steps[user].reopens && hasEnded
			if restarts && !r.steps[service].reopens {
				r.restarted = append(r.restarted, service)
				found = true
			}
		}
	}
	return found
}

// losesService reports whether a step's tasks no longer count, because a service that it uses runs again.
func (r *Rerun) losesService(step int) bool {
	return !r.reusing && slices.ContainsFunc(r.job.Plan.Steps[step].Uses, func(service int) bool { return r.plan(service).reopens })
}

// newestBehindServices is newestTask for the services of a step. A task that is reused outlasts
// their instances, but not what those were started from.
func (r *Rerun) newestBehindServices(step int) (newest TaskID) {
	if r.losesService(step) {
		return maxTaskID
	}
	for _, service := range r.job.Plan.ServicesOf(step) {
		r.plan(service) // and with it, what it needs
		if r.job.Plan.Steps[service].Start.OrderOnly {
			continue
		}
		for _, n := range r.job.Plan.Steps[service].Needs {
			newest = max(newest, r.newestTask(n))
		}
	}
	return newest
}
