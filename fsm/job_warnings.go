package fsm

func (m *machine) succeededWithWarning(t *task) bool {
	return m.cluster.Level >= WarningsLevel && t.state == Succeeded && t.result != nil && t.result.Message != ""
}

// countWarning adds a task that has succeeded. kept is nil if the state no longer has it.
func (s *StepProgress) countWarning(t JobTask, kept *task) {
	if !t.Warned {
		return
	}
	s.Warned++
	if s.Warned > 1 {
		return
	}
	s.FirstWarning = "task " + t.ID.String()
	if kept != nil && kept.result != nil {
		s.FirstWarning += ": " + kept.result.Message
	}
}
