package fsm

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
