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
	early    taskList  // see task.early
	awaiting int       // tasks that await their turn in a batch
	used     Resources // by running and stopping attempts; the latter hold no disk
	cpuLimit int64     // see WorkerView.CPULimitMillis
	devices  WorkerDevices
	loans    []Loan // of its running tasks, without Priority, Leaving and Excess

	namespaces NodeNamespaces // from desc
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

	Sharing Sharing `cbor:"520,keyasint,omitempty"`

	First TaskID `cbor:"900,keyasint,omitempty"` // of a follower; the attempt counts in its task.stopping too
}

// removedNode is a member of the revocation set.
type removedNode struct {
	ID        NodeID `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint,omitempty"`
	RemovedAt int64  `cbor:"3,keyasint,omitempty"` // Unix ns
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

func (m *machine) addRemoved(r removedNode) {
	m.removedAt[r.ID] = len(m.removed)
	m.removed = append(m.removed, r)
}
