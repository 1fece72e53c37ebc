package fsm

import "cmp"

// CheckReplaceable says why no worker can join as a node's successor now, if that is so.
func (s *State) CheckReplaceable(id NodeID) Result {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.checkReplaceable(id)
}

// checkReplaceable allows a host two generations of nodes that have work.
func (m *machine) checkReplaceable(id NodeID) Result {
	n, refusal := m.liveNode([]byte(id))
	if n == nil {
		return refusal
	}
	name, p := cmp.Or(n.desc.Name, string(id)), m.predecessor(n)
	switch successor := m.succession(id).Successor; {
	case !n.registered:
		return refuse(CodeConflict, "node %s has never started: remove it, and join without --replaces", name)
	case m.ephemeral(id):
		return refuse(CodeConflict, "node %s is an ephemeral worker: cordon it, and start another machine", name)
	case successor != "":
		return refuse(CodeConflict, "node %s has the successor %s already: start that one, or remove it", name, successor)
	case p != nil && (isWorker(m, p.id) || p.attempts() > 0 || !m.succession(p.id).Retiring):
		return refuse(CodeConflict, "node %s still runs beside its predecessor %s: wait until that has finished its work, or drain it", name, p.id)
	}
	return Result{}
}

// admitSuccessor follows checkReplaceable. An empty ID is no predecessor.
func (m *machine) admitSuccessor(id, predecessor NodeID) {
	if predecessor != "" {
		m.editSuccession(id, func(s *Succession) { s.Predecessor = predecessor })
		m.editSuccession(predecessor, func(s *Succession) { s.Successor = id })
	}
}

// retirePredecessor follows a node's registration. The node takes over what an operator has decided about the host.
func (m *machine) retirePredecessor(n *node) {
	p := m.predecessor(n)
	if p == nil || n.desc.CPUMillis == 0 || n.desc.MemoryBytes == 0 || m.succession(p.id).Retiring {
		return
	}
	m.editSuccession(p.id, func(s *Succession) { s.Retiring = true })
	inherited, _ := NodeNotes.Get(m, string(p.id))
	m.editNote(n, func(note *NodeNote) {
		if note.Cordon == nil {
			note.Cordon = inherited.Cordon
		}
	})
	if !n.draining {
		m.copyDrain(p, n)
	}
	if _, scheduled := DrainWindows.Get(m, string(n.id)); !scheduled {
		m.copyWindow(p, n)
	}
}

// shareWindow makes a node's drain window, or its removal, hold for the whole host.
func (m *machine) shareWindow(n *node) {
	if p := m.retiringPredecessor(n); p != nil {
		m.copyWindow(n, p)
	}
}

func (m *machine) copyWindow(from, to *node) {
	if window, scheduled := DrainWindows.Get(m, string(from.id)); scheduled {
		window.Node = to.id
		DrainWindows.Put(m, window)
	} else {
		DrainWindows.Delete(m, string(to.id))
	}
	m.changeNode(to.id)
}
