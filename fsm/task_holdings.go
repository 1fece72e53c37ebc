package fsm

import "holdfast/fsm/internal/wire"

// This file tells the scheduler who holds what. None of it is stored or affects a command's outcome.

// Holding is a running attempt that has a reservation.
type Holding struct {
	Task      TaskID
	Shape     *Shape // shared
	Owner     string
	StartedAt int64 // Unix ns
	Loan      Loan  // with a Count of 1 if its capacity can be taken back
}

func (m *machine) holding(t *task) Holding {
	return Holding{Task: t.id, Shape: &t.shape.Shape, Owner: t.owner.name, StartedAt: t.startedAt, Loan: m.loanOf(t)}
}

// HoldingsOn returns those of a node, in any order.
func (s *State) HoldingsOn(id NodeID) (list []Holding) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if n := s.m.nodes[id]; n != nil {
		for t := n.running.head; t != nil; t = t.next {
			list = append(list, s.m.holdingWithModels(t))
		}
	}
	return list
}

// HoldingsIn returns those of a namespace, named as a Shape stores it, in any order.
func (s *State) HoldingsIn(namespace string) (list []Holding) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, n := range s.m.nodeOrder {
		for t := n.running.head; t != nil; t = t.next {
			if t.shape.Namespace == namespace {
				list = append(list, s.m.holding(t))
			}
		}
	}
	return list
}

// userKey is a principal in a namespace, which is named as a Shape stores it.
type userKey struct{ namespace, owner string }

// hold counts a running task against its node and its user, or with -1 undoes that.
func (m *machine) hold(t *task, sign int64) {
	t.node.use(t.shape.Reservation(), sign)
	t.node.cpuLimit += sign * t.cpuLimit()
	if t.shape.Preemptible {
		t.node.countLoan(t.loan(sign))
	}
	m.countShare(userKey{t.shape.Namespace, t.owner.name}, t.shape.Charge(), t.shape.Share(), sign)
}

func (m *machine) countShare(user userKey, charge, share Resources, sign int64) {
	addTo(m.shares, user, share, sign)
	if charge != share {
		addTo(m.unshared, user.namespace, charge.Plus(share, -1), sign)
	}
}

// addTo changes one of some sums, and keeps none that is zero.
func addTo[K comparable](sums map[K]Resources, key K, r Resources, sign int64) {
	sum := sums[key].Plus(r, sign)
	if sum == (Resources{}) {
		delete(sums, key)
		return
	}
	sums[key] = sum
}

// CPULimit returns how many CPU millis a task may use while its node has them idle.
// For a workspace, whose use is measured instead, it returns what that reserves.
func (s *State) CPULimit(id TaskID) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if t := s.m.tasks.get(id); t != nil {
		return t.cpuLimit()
	}
	return 0
}

func (t *task) cpuLimit() int64 {
	limit := int64(t.shape.CPUMillis)
	if raw := specField(t.spec, specKeyMaxCPU); raw != nil && !t.shape.IsWorkspace() {
		w := wire.NewReader(raw)
		limit = max(limit, int64(w.Uint(maxCPUMillis)))
	}
	return limit
}

// UsageByOwner returns what each principal's running tasks take in a namespace,
// named as a Shape stores it.
//
// Deprecated: Use PlanView.Users or HoldingsIn.
func (s *State) UsageByOwner(namespace string) map[string]NamespaceUsage {
	usage := map[string]NamespaceUsage{}
	for _, h := range s.HoldingsIn(namespace) {
		usage[h.Owner] = usage[h.Owner].Plus(h.Shape.Share(), 1)
	}
	return usage
}

// HeldSince returns what a node's attempts that started before a time hold.
//
// Deprecated: Use HoldingsOn.
func (s *State) HeldSince(id NodeID, before int64) (cpuMillis, memoryBytes int64) {
	held, _ := s.heldSince(id, before)
	return held.CPUMillis, held.MemoryBytes
}

// DiskHeldSince is HeldSince for disk space.
//
// Deprecated: Use HoldingsOn.
func (s *State) DiskHeldSince(id NodeID, before int64) (bytes int64) {
	held, _ := s.heldSince(id, before)
	return held.DiskBytes
}

// DevicesHeldSince is HeldSince for the attempts that have devices.
//
// Deprecated: Use HoldingsOn.
func (s *State) DevicesHeldSince(id NodeID, before int64) (held DeviceUse) {
	_, held = s.heldSince(id, before)
	return held
}

func (s *State) heldSince(id NodeID, before int64) (all Resources, withDevices DeviceUse) {
	for _, h := range s.HoldingsOn(id) {
		if h.StartedAt < before {
			all = all.Plus(h.Shape.Reservation(), 1)
			withDevices.Add(h.Shape, 1)
		}
	}
	return all, withDevices
}
