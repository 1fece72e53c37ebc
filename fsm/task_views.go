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
	EarlyOn NodeID // Queued: the worker that has it already; see Assigned
	Claimed NodeID // Queued: where it starts once the attempts that it has preempted are gone

	Preemptions Preemptions

	Members []GangMember // of the last attempt of a gang, for its member 0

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
	if t.early {
		v.showAsQueued(t.last)
	}
	if t.state == Queued && !t.ready {
		v.RetryAt = t.dueAt
	}
	return v
}

// Forgotten reports whether a task was here and is kept no more. One that this
// replica has not heard of yet is not.
func (s *State) Forgotten(id TaskID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return id <= s.m.lastTask && s.m.tasks.get(id) == nil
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
