package fsm

// TaskView is a task as readers see it. Spec, Shape and Result are shared and
// must not be changed.
type TaskView struct {
	ID          TaskID
	Owner       string
	State       TaskState
	Attempt     uint32 // number of the last attempt, 0 = none yet
	Node        NodeID // of the last attempt, also once it has ended; "" before the first
	Shape       *Shape
	SpecBytes   []byte // an encoded Spec
	SubmittedAt int64  // Unix ns, as are the others; 0 = not yet
	StartedAt   int64  // of the last attempt
	FinishedAt  int64
	RetryAt     int64          // Queued and not ready: the earliest time of the next attempt
	Failures    uint32         // attempts that count toward the retry limit
	Lost        uint32         // attempts that ended because of their worker
	Result      *AttemptResult // of the last attempt that ended
	EndReason   EndReason      // terminal: why
	Index       uint64         // of the raft entry that last changed the task

	Follows TaskID // Running: the task of its batch whose end it awaits, or 0
	Claimed NodeID // Queued: where it starts once the attempts that it has preempted are gone

	Preemptions Preemptions

	Past []PastAttempt // as from PastAttempts; only State.Task sets it
}

func (t *task) view() *TaskView {
	v := &TaskView{
		ID: t.id, Owner: t.owner.name, State: t.state, Attempt: t.attempt, Shape: &t.shape.Shape, SpecBytes: t.spec,
		SubmittedAt: t.submittedAt, StartedAt: t.startedAt, FinishedAt: t.finishedAt,
		Failures: t.failures, Lost: t.lost, Result: t.result, EndReason: t.reason, Index: t.index, Node: t.last,
		Preemptions: t.preemptions(),
	}
	if t.node != nil {
		v.Node = t.node.id
		v.Follows = t.follows()
	}
	if t.state == Queued && !t.ready {
		v.RetryAt = t.dueAt
	}
	return v
}

// Task returns one task.
func (s *State) Task(id TaskID) (*TaskView, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil {
		return nil, false
	}
	v := s.m.viewWithClaim(t)
	if t.mayHavePast() {
		v.Past = PastAttempts(s.m, id)
	}
	return v, true
}

// Forgotten reports whether a task was here and is kept no more. One that this
// replica has not heard of yet is not.
func (s *State) Forgotten(id TaskID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return id <= s.m.lastTask && s.m.tasks.get(id) == nil
}

// NodeView is a node as readers see it.
type NodeView struct {
	Node            // as it registered; only the ID, and for removed ones the name, if it did not
	Admitted        bool
	Registered      bool // its process has been there
	Draining        bool
	Cordoned        bool
	Lost            bool
	Removed         bool
	RemovedAt       int64 // Unix ns
	UsedCPUMillis   int64 // by running and stopping attempts
	UsedMemoryBytes int64
	Running         int
	Superseded      int // attempts that are stopping

	Ephemeral bool // see TokenTerms

	Devices WorkerDevices
}

// Closed reports whether an operator keeps new work off the node.
func (n NodeView) Closed() bool { return n.Draining || n.Cordoned }

func (m *machine) nodeView(n *node) NodeView {
	return NodeView{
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

// Running returns a node's current attempts by task: what its worker may run,
// and everything else it must kill.
func (s *State) Running(id NodeID) []Assignment {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := s.m.nodes[id]
	if n == nil {
		return nil
	}
	as := make([]Assignment, 0, n.running.n)
	for _, t := range s.m.runningByID(n) {
		as = append(as, Assignment{Task: t.id, Attempt: t.attempt, Node: id})
	}
	return as
}

// Superseded returns a node's stopping attempts. Its worker must report each, even
// one that it never received.
func (s *State) Superseded(id NodeID) []Assignment {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := s.m.nodes[id]
	if n == nil {
		return nil
	}
	as := make([]Assignment, 0, len(n.stopping))
	for _, a := range n.stopping {
		as = append(as, Assignment{Task: a.Task, Attempt: a.Attempt, Node: id})
	}
	return as
}

// TokenView is a stored token. The secret is nowhere, its hash is here.
type TokenView struct {
	ID        string
	Name      string
	Role      Role
	Hash      [32]byte // SHA-256 of the secret
	Expires   int64    // Unix ns, 0 = never
	Uses      uint32   // RoleNode: how many nodes may join, 0 = no bound
	Used      uint32
	CreatedAt int64 // Unix ns

	Terms    *TokenTerms    // nil for a plain token
	Rotation *TokenRotation // nil before the first
}

// Tokens returns all tokens by ID, expired ones too.
func (s *State) Tokens() []TokenView {
	views := []TokenView{}
	for t := range tokens.Scan(s, "", "") {
		views = append(views, TokenView(t))
	}
	return views
}

// TokenByID returns one token. The caller checks its expiry by its own clock.
func (s *State) TokenByID(id string) (TokenView, bool) {
	t, ok := tokens.Get(s, id)
	return TokenView(t), ok
}

// Policy returns the rules of what specs may be granted, as SetPolicy gave them.
func (s *State) Policy() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.cluster.Policy
}

// ClusterView is the cluster's identity. The slices are shared and must not
// be changed.
type ClusterView struct {
	ClusterID    string
	CACert       []byte
	CAKey        []byte
	Settings     Settings // with the bounds in force
	FeatureLevel uint32
}

// Cluster returns the identity; not ok before InitCluster.
func (s *State) Cluster() (ClusterView, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c, l := &s.m.cluster, s.m.limits
	return ClusterView{
		ClusterID: c.ID, CACert: c.CACert, CAKey: c.CAKey, FeatureLevel: c.Level,
		Settings: Settings{QueueBound: l.QueueBound, FinishedKept: l.FinishedKept, RequestIDsKept: l.RequestIDsKept},
	}, c.ID != ""
}
