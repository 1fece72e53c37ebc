package fsm

import (
	"cmp"
	"slices"
)

// node is an admitted node. Its running tasks and what they use are derived.
type node struct {
	id         NodeID // immutable: snapshots read it without a lock
	desc       Node   // as it registered; replaced whole
	tokenID    string // admitted by it; empty for the first node
	registered bool
	draining   bool
	lost       bool
	stopping   []stoppingAttempt
	batches    []taskBatch // replaced whole, because snapshots share it

	running  taskList  // those that hold a reservation
	awaiting int       // tasks that await their turn in a batch
	used     Resources // by running and stopping attempts; the latter hold no disk
	cpuLimit int64     // see WorkerView.CPULimitMillis
	devices  WorkerDevices
	loans    []Loan // of its running tasks, without Priority, Leaving and Excess
}

// stoppingAttempt was superseded while its worker was alive, and may still run. It
// keeps its share of the worker's capacity, and its task is given to nobody,
// until the worker has reported it, restarted, or been lost: otherwise two
// attempts could run at once, or more than the worker has.
type stoppingAttempt struct {
	Task        TaskID `cbor:"1,keyasint"`
	Attempt     uint32 `cbor:"2,keyasint"`
	CPUMillis   uint32 `cbor:"3,keyasint,omitempty"`
	MemoryBytes uint64 `cbor:"4,keyasint,omitempty"`

	Charge stoppingCharge `cbor:"29,keyasint,omitzero"`

	Devices Devices `cbor:"240,keyasint,omitempty"`
}

// removedNode is a member of the revocation set.
type removedNode struct {
	ID        NodeID `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint,omitempty"`
	RemovedAt int64  `cbor:"3,keyasint,omitempty"` // Unix ns
}

func (m *machine) takesTasks(n *node) bool {
	return n.registered && !n.lost && !n.draining && n.desc.CPUMillis > 0 && !m.cordoned(n) && !m.outdated(n)
}

func (n *node) use(reservation Resources, sign int64) {
	n.used = n.used.Plus(reservation, sign)
	n.devices.Used.add(reservation, sign)
}

// attempts counts all that the node's worker holds.
func (n *node) attempts() int { return n.running.n + n.awaiting + len(n.stopping) }

func (m *machine) addStopping(n *node, a stoppingAttempt) {
	// Appending never changes what a snapshot sees of the array; removing
	// copies (endStopping).
	n.stopping = append(n.stopping, a)
	m.countStopping(n, a, 1)
}

// endStopping ends a stopping attempt for good, if it is one.
func (m *machine) endStopping(n *node, id TaskID, attempt uint32) bool {
	i := slices.IndexFunc(n.stopping, func(a stoppingAttempt) bool { return a.Task == id && a.Attempt == attempt })
	if i < 0 {
		return false
	}
	a := n.stopping[i]
	n.stopping = slices.Concat(n.stopping[:i], n.stopping[i+1:])
	m.releaseStopping(n, a)
	m.passReservation(n, a)
	return true
}

func (m *machine) releaseStopping(n *node, a stoppingAttempt) {
	m.countStopping(n, a, -1)
	m.chargeStopping(a)
	t := m.tasks.get(a.Task)
	if t == nil || t.stopping == 0 {
		return
	}
	if t.stopping--; t.stopping == 0 && t.state == Queued {
		m.touch(t)
		m.place(t)
	}
	m.keepLastCheckpoint(t)
}

// loseAttempts ends every attempt of a node, stopping ones too, because its
// process is gone or must be taken for gone. They go back to the queue in the
// order of their IDs, not before the given time. The tasks in keep, which is
// sorted, are left alone.
func (m *machine) loseAttempts(n *node, notBefore int64, message string, keep ...TaskID) {
	stopping := n.stopping
	n.stopping = nil
	for _, a := range stopping {
		if _, ok := slices.BinarySearch(keep, a.Task); ok {
			n.stopping = append(n.stopping, a)
			continue
		}
		m.releaseStopping(n, a)
	}
	for _, t := range m.runningByID(n) {
		if _, ok := slices.BinarySearch(keep, t.id); ok {
			continue
		}
		m.touch(t)
		m.change(ChangeRevoked, t, n.id)
		m.chargeAttempt(t, nil)
		m.endAttempt(t)
		m.settle(t, &AttemptResult{Reason: EndLost, Message: message, WallTime: durationBetween(t.startedAt, m.now)}, notBefore)
	}
}

// runningByID includes the tasks that await their turn.
func (m *machine) runningByID(n *node) []*task {
	tasks := make([]*task, 0, n.running.n)
	for t := n.running.head; t != nil; t = t.next {
		tasks = append(tasks, t)
	}
	for _, b := range n.batches {
		for _, id := range b.Tasks[1:] {
			tasks = append(tasks, m.tasks.get(id))
		}
	}
	slices.SortFunc(tasks, func(a, b *task) int { return cmp.Compare(a.id, b.id) })
	return tasks
}

// liveNode finds an admitted node, or says why there is none.
func (m *machine) liveNode(id []byte) (*node, Result) {
	if n := m.nodes[NodeID(id)]; n != nil {
		return n, Result{}
	}
	if _, removed := m.removedAt[NodeID(id)]; removed {
		return nil, refuse(CodeForbidden, "node %s was removed from the cluster", id)
	}
	return nil, refuse(CodeNotFound, "node %s was never admitted", id)
}

func (m *machine) changeNode(id NodeID) {
	m.changes = append(m.changes, Change{Kind: ChangeNode, Node: id})
}

func findNode(order []*node, id NodeID) (int, bool) {
	return slices.BinarySearchFunc(order, id, func(n *node, id NodeID) int {
		return cmp.Compare(n.id, id)
	})
}

func (m *machine) addNode(n *node) {
	m.nodes[n.id] = n
	i, _ := findNode(m.nodeOrder, n.id)
	m.nodeOrder = slices.Insert(m.nodeOrder, i, n)
}
