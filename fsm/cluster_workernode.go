package fsm

// WorkerRole is the API's name for RoleNode with TokenTerms.Worker.
const WorkerRole = "worker"

// workerNode marks a node that a worker token admitted. The row outlives the
// node's removal, for as long as the revocation set has the node.
type workerNode struct {
	ID NodeID `cbor:"1,keyasint"`

	Ephemeral bool    `cbor:"108,keyasint,omitempty"`
	Epoch     CAEpoch `cbor:"109,keyasint,omitempty"` // at which an ephemeral worker was admitted
}

var workerNodes = DefineTable(Table[workerNode]{
	Name: "worker_nodes", Section: 110, Level: 2, Backup: BackupOmit,
	Key: func(w workerNode) string { return string(w.ID) },
})

func isWorker(r Reader, id NodeID) bool {
	_, ok := workerNodes.Get(r, string(id))
	return ok
}

// IsWorker reports whether a node was admitted as worker-only. That never changes.
func (s *State) IsWorker(id NodeID) bool { return isWorker(s, id) }

// HasWorkers reports whether a worker-only node was ever admitted.
func (s *State) HasWorkers() bool { return workerNodes.Len(s) > 0 }

// Servers is Nodes without the worker-only and the removed nodes.
func (s *State) Servers() []NodeView {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var views []NodeView
	for _, n := range s.m.nodeOrder {
		if !isWorker(s.m, n.id) {
			views = append(views, s.m.nodeView(n))
		}
	}
	return views
}

// RemovedServers returns the IDs of the servers that were removed, oldest first.
func (s *State) RemovedServers() (ids []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, r := range s.m.removed {
		if !isWorker(s.m, r.ID) {
			ids = append(ids, string(r.ID))
		}
	}
	return ids
}
