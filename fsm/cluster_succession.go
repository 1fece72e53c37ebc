package fsm

// A worker can join as the successor of a node on its host. Once it offers capacity, its predecessor is retiring: that takes
// no new work, as if cordoned, and what it still holds counts against the successor. So together they get no more than the successor offers.

// Succession is one node's part in a replacement. A node has both parts only if its own predecessor is an idle server.
type Succession struct {
	Node        NodeID `cbor:"1,keyasint"`
	Predecessor NodeID `cbor:"2,keyasint,omitempty"`
	Successor   NodeID `cbor:"3,keyasint,omitempty"`
	Retiring    bool   `cbor:"4,keyasint,omitempty"` // the successor has registered with capacity
}

// Successions has a row for each member that has a predecessor or a successor.
var Successions = DefineTable(Table[Succession]{
	Name: "successions", Section: 112, Level: SuccessionLevel, Backup: BackupOmit, Key: func(s Succession) string { return string(s.Node) },
})

func (m *machine) succession(id NodeID) Succession {
	if Successions.Len(m) == 0 {
		return Succession{}
	}
	s, _ := Successions.Get(m, string(id))
	return s
}

func (m *machine) editSuccession(id NodeID, edit func(*Succession)) {
	s := m.succession(id)
	s.Node = id
	edit(&s)
	if s == (Succession{Node: id}) {
		Successions.Delete(m, string(id))
	} else {
		Successions.Put(m, s)
	}
	m.changeNode(id)
}

// predecessor returns nil if a node has none.
func (m *machine) predecessor(n *node) *node { return m.nodes[m.succession(n.id).Predecessor] }

// usedOnHost is what a node's attempts hold, with the CPUs, memory and sharers of its predecessor's. Those have their own
// disk, and the worker itself withholds the devices that they have.
func (m *machine) usedOnHost(n *node) Resources {
	used := n.used
	if p := m.predecessor(n); p != nil {
		used.CPUMillis += p.used.CPUMillis
		used.MemoryBytes += p.used.MemoryBytes
		used.Sharers = used.Sharers.plus(p.used.Sharers, 1)
	}
	return used
}

// retiringPredecessor returns nil if a node has none, or has yet to take over from it.
func (m *machine) retiringPredecessor(n *node) *node {
	if p := m.predecessor(n); p != nil && m.succession(p.id).Retiring {
		return p
	}
	return nil
}

// drainPredecessor makes a drain of a node, or its end, hold for the whole host. That leaves out the leader's own drain,
// which has no principal: it precedes the node's removal, after which the predecessor takes work again.
func (m *machine) drainPredecessor(n *node) {
	if p := m.retiringPredecessor(n); p != nil && m.Principal() != "" {
		m.copyDrain(n, p)
	}
}

func (m *machine) copyDrain(from, to *node) {
	source, _ := NodeNotes.Get(m, string(from.id))
	to.draining = from.draining
	m.editNote(to, func(note *NodeNote) {
		note.Drain, note.Checkpoint, note.MoveAt = source.Drain, source.Checkpoint, source.MoveAt
	})
	m.changeNode(to.id)
}

// endSuccession follows a node's removal. Its predecessor takes work again, unless the node leaves a successor too.
func (m *machine) endSuccession(id NodeID) {
	ended := m.succession(id)
	if ended.Node == "" {
		return
	}
	Successions.Delete(m, string(id))
	if ended.Successor != "" {
		m.editSuccession(ended.Successor, func(s *Succession) { s.Predecessor = ended.Predecessor })
	}
	if ended.Predecessor != "" {
		m.editSuccession(ended.Predecessor, func(s *Succession) { s.Successor, s.Retiring = ended.Successor, ended.Retiring })
	}
}
