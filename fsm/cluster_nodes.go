package fsm

import "strings"

func (m *machine) nodeView(n *node) NodeView {
	s := m.succession(n.id)
	return NodeView{
		Predecessor: s.Predecessor, Successor: s.Successor, Retiring: s.Retiring,
		Node: n.desc, Admitted: true, Registered: n.registered, Draining: n.draining, Cordoned: m.cordoned(n), Lost: n.lost,
		UsedCPUMillis: n.used.CPUMillis, UsedMemoryBytes: n.used.MemoryBytes, Running: n.running.n, Superseded: len(n.stopping),
		Ephemeral: m.ephemeral(n.id), Devices: n.devices,
	}
}

func (m *machine) removedView(r *removedNode) NodeView {
	return NodeView{Node: Node{ID: r.ID, Name: r.Name}, Removed: true, RemovedAt: r.RemovedAt, Ephemeral: m.ephemeral(r.ID)}
}

// Nodes returns all nodes by ID, and then the removed ones in the order of
// their removal.
func (s *State) Nodes() []NodeView {
	s.mu.RLock()
	defer s.mu.RUnlock()
	views := make([]NodeView, 0, len(s.m.nodeOrder)+len(s.m.removed))
	for _, n := range s.m.nodeOrder {
		views = append(views, s.m.nodeView(n))
	}
	for i := range s.m.removed {
		views = append(views, s.m.removedView(&s.m.removed[i]))
	}
	return views
}

// Node returns one node, removed ones too.
func (s *State) Node(id NodeID) (NodeView, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if n := s.m.nodes[id]; n != nil {
		return s.m.nodeView(n), true
	}
	if i, ok := s.m.removedAt[id]; ok {
		return s.m.removedView(&s.m.removed[i]), true
	}
	return NodeView{}, false
}

// Revoked reports whether the node was removed: nothing may be accepted from
// it any more.
func (s *State) Revoked(id NodeID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, ok := s.m.removedAt[id]
	return ok
}

// MissingAbility prefixes the only entry in Abilities of a node that cannot isolate
// tasks, as in "missing:privilege". Every feature level can store that.
const MissingAbility = "missing:"

// AbilityDataDirectory is what a node misses that cannot write to its disk.
const AbilityDataDirectory = "data-directory"

// NoTasks says why a registered node offers no capacity. It is empty for other nodes.
func (v NodeView) NoTasks() string {
	switch {
	case !v.Registered || v.Lost || v.Removed || v.CPUMillis > 0 && v.MemoryBytes > 0:
		return ""
	case len(v.Abilities) == 0: // older releases do not report what is missing
		return "it is shutting down or cannot start sandboxes; see its log"
	}
	switch name, missing := strings.CutPrefix(v.Abilities[0], MissingAbility); {
	case !missing:
		return "its cpu_millis or memory_bytes is set to -1"
	case name == "privilege":
		return "it lacks root privileges; start it as root"
	case name == AbilityDataDirectory:
		return "it cannot write to its data directory; see 'holdfast cluster status'"
	default:
		return "its sandbox check failed (" + name + "); see its log, or run 'holdfast doctor sandbox' there"
	}
}
