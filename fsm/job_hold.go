package fsm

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

// withdrawReturned is withdrawHeld after a worker has given tasks of a step back.
func (m *machine) withdrawReturned(ref StepRef) {
	j, ok := m.editJob(ref.Job)
	if !ok || uint(ref.Step) >= uint(len(j.Steps)) {
		return
	}
	m.withdrawHeld(&j, ref.Step)
	m.advanceJob(j)
}
