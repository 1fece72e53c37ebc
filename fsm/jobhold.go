package fsm

// holdLevel is the feature level from which a held step gets no new tasks, and a held array
// gives up those that have not started.
const holdLevel = 9

func (m *machine) isHeld(step *StepPlan) bool {
	return m.cluster.Level >= holdLevel && step.Template().Shape.Held
}

// withdrawHeld takes back the tasks of a held array that wait in the queue or in a batch for
// their first attempt. Their elements get new tasks after the release.
func (m *machine) withdrawHeld(j *Job, step int) {
	if plan := &j.Plan.Steps[step]; len(plan.Array) == 0 || !m.isHeld(plan) {
		return
	}
	var unstarted []int
	for position, element := range JobTasks(m, StepRef{j.ID, step}, 0) {
		if t := m.tasks.get(element.ID); t != nil && (t.awaitsTurn || t.state == Queued && t.attempt == 0) {
			unstarted = append(unstarted, position)
		}
	}
	if len(unstarted) > 0 {
		m.reopenStep(j, step, unstarted)
	}
}
