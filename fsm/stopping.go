package fsm

import "slices"

// A superseded attempt can go on for its whole grace period, and for as long as it stores
// its outputs. This file keeps it charged to its namespace until its worker reports the end.

// StoppingLevel is the feature level of zombieCharge, KillStopping and Quota.MaxGrace.
const StoppingLevel = 8

// zombieCharge is what a superseded attempt owes. It outlasts the task, which may be archived.
type zombieCharge struct {
	Namespace   string  `cbor:"1,keyasint"` // its name; "" if it was superseded below StoppingLevel
	Step        StepRef `cbor:"2,keyasint,omitzero"`
	Since       int64   `cbor:"3,keyasint,omitempty"`
	CPUMillis   int64   `cbor:"4,keyasint,omitempty"`
	MemoryBytes int64   `cbor:"5,keyasint,omitempty"`
	Killed      bool    `cbor:"6,keyasint,omitempty"` // its grace period is cut short
	Owner       string  `cbor:"7,keyasint,omitempty"`
}

// zombieOf returns what remains of a running attempt once it is superseded.
func (m *machine) zombieOf(t *task, keepsReservation bool) zombie {
	z := zombie{Task: t.id, Attempt: t.attempt}
	charge := zombieCharge{Namespace: NamespaceName(t.shape.Namespace), Step: t.shape.Step, Since: m.now, Owner: t.owner.name}
	if keepsReservation {
		z.CPUMillis, z.MemoryBytes = t.shape.CPUMillis, t.shape.ReservedBytes()
		charge.CPUMillis, charge.MemoryBytes = t.shape.Charged()
	}
	if m.cluster.Level >= StoppingLevel {
		z.Charge = charge
	}
	return z
}

func (z zombie) reserves() bool { return z.CPUMillis > 0 || z.MemoryBytes > 0 }

// useZombie counts a superseded attempt against its node and its namespace, or with -1 undoes that.
func (m *machine) useZombie(n *node, z zombie, sign int64) {
	n.use(&Shape{CPUMillis: z.CPUMillis, MemoryBytes: z.MemoryBytes}, sign)
	if z.Charge.Namespace == "" {
		return
	}
	u := m.usageOf(z.Charge.Namespace)
	u.Stopping += sign
	u.CPUMillis += sign * z.Charge.CPUMillis
	u.MemoryBytes += sign * z.Charge.MemoryBytes
	m.setUsage(z.Charge.Namespace, u)
}

// passReservation gives what an ended attempt has reserved to one of its array that is still
// stopping without any. When a batch is cancelled, its reservation goes to the last task,
// which has not begun, while the first is the one that runs. n.zombies must not be shared.
func (m *machine) passReservation(n *node, ended zombie) {
	if ended.Charge.Step.Job == 0 || !ended.reserves() {
		return
	}
	i := slices.IndexFunc(n.zombies, func(z zombie) bool { return z.Charge.Step == ended.Charge.Step && !z.reserves() })
	if i < 0 {
		return
	}
	heir := &n.zombies[i]
	m.useZombie(n, *heir, -1)
	heir.CPUMillis, heir.MemoryBytes = ended.CPUMillis, ended.MemoryBytes
	heir.Charge.CPUMillis, heir.Charge.MemoryBytes = ended.Charge.CPUMillis, ended.Charge.MemoryBytes
	heir.Charge.Since = m.now
	m.useZombie(n, *heir, 1)
}

// chargeStopping records in the ledger for how long a superseded attempt has kept its reservation.
func (m *machine) chargeStopping(z zombie) {
	t := m.tasks.get(z.Task)
	if t == nil || z.Charge.Namespace == "" || !z.reserves() {
		return
	}
	m.charge(t, attemptSpan{from: millisOf(z.Charge.Since), to: millisOf(m.now), reserved: &t.shape.Shape, counted: true})
}

// StoppingAttempt is an attempt that no longer counts, and may still run.
type StoppingAttempt struct {
	Task      TaskID
	Node      NodeID
	Namespace string
	Owner     string
	Job       JobID // 0 without one
	Since     int64 // Unix ns
}

// StoppingAttempts returns those of all nodes.
func (s *State) StoppingAttempts() (attempts []StoppingAttempt) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, n := range s.m.nodeOrder {
		for _, z := range n.zombies {
			if c := z.Charge; c.Namespace != "" {
				attempts = append(attempts, StoppingAttempt{z.Task, n.id, c.Namespace, c.Owner, c.Step.Job, c.Since})
			}
		}
	}
	return attempts
}

// Killed reports whether a task's superseded attempt on a node gets no grace period.
func (s *State) Killed(node NodeID, id TaskID) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n := s.m.nodes[node]
	return n != nil && slices.ContainsFunc(n.zombies, func(z zombie) bool { return z.Task == id && z.Charge.Killed })
}

// KillStopping ends the grace period of tasks that are stopping.
type KillStopping struct {
	Tasks []TaskID `cbor:"1,keyasint"`
}

// CmdKillStopping ignores other tasks.
var CmdKillStopping = DefineCommand(29, "kill_stopping", StoppingLevel, func(tx *Tx, c *KillStopping) Result {
	ids := slices.Sorted(slices.Values(c.Tasks))
	tx.killZombies(func(z zombie) bool {
		_, named := slices.BinarySearch(ids, z.Task)
		return named
	})
	return Result{}
})

// killZombies revokes the charged attempts that match once more, now without a grace period.
func (m *machine) killZombies(match func(zombie) bool) {
	for _, n := range m.nodeOrder {
		n.zombies = slices.Clone(n.zombies) // snapshots share it
		for i, z := range n.zombies {
			if z.Charge.Namespace != "" && match(z) {
				n.zombies[i].Charge.Killed = true
				m.changes = append(m.changes, Change{Kind: ChangeRevoked, Task: z.Task, Attempt: z.Attempt, Node: n.id})
			}
		}
	}
}
