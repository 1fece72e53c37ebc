package fsm

// leap sets the state's time forward. The time that it skips has not passed for tasks and
// running workspaces, so their deadlines move with it. Credentials and stored data do age.
func (m *machine) leap(to int64) {
	from := m.now
	m.advanceTime(to)
	if to <= from || m.cluster.Level < LeapLevel {
		return
	}
	skip := func(times ...*int64) (moved bool) {
		for _, t := range times {
			if *t != 0 {
				*t += to - from
				moved = true
			}
		}
		return moved
	}
	rewrite(m, WorkspaceStates, func(s *WorkspaceState) bool {
		w, _ := m.findWorkspace(WorkspaceStates.Key(*s))
		running := !w.Ended() || s.SleptByNode && w.Asleep()
		return running && skip(&s.Deadline, &s.WaitingSince, &s.AwaySince)
	})
	// These bound the wait for a node that has unsaved changes.
	rewrite(m, Volumes, func(v *Volume) bool { return skip(&v.AwaySince) })
	rewrite(m, NodeNotes, func(n *NodeNote) bool { return skip(&n.LostAt, &n.MoveAt) })
	m.tasks.ascend(0, len(m.tasks.pages), func(t *task) bool {
		if t.state.Terminal() {
			return true
		}
		m.touch(t)
		if t.state == Running {
			t.dueAt = t.runTimerStart(m.cluster.Level)
		}
		skip(&t.dueAt)
		m.setTimer(t)
		return true
	})
}
