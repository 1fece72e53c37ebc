package fsm

import (
	"cmp"
	"slices"
	"time"
)

// The units of a node follow the rule of sched_failingnodes.go. Each array has its own list, and so do
// an owner's other tasks in a namespace. Nobody's failures close a unit to anybody else.

// maxFailingUnits bounds a list. The unit with the fewest failures makes way.
const maxFailingUnits = 32

// FailingUnit is a unit with which the latest attempts have all failed.
type FailingUnit struct {
	Unit   Unit        `cbor:"1,keyasint"`
	Streak FailingNode `cbor:"2,keyasint"` // Elsewhere includes the node's other units
}

type unitFailures struct {
	Namespace string        `cbor:"1,keyasint"`
	Owner     string        `cbor:"2,keyasint"`
	Array     StepRef       `cbor:"3,keyasint,omitzero"`
	Units     []FailingUnit `cbor:"4,keyasint"`
}

func (f unitFailures) key() string {
	return f.Namespace + "/" + sortableKey(uint64(f.Array.Job), uint64(f.Array.Step)) + f.Owner
}

func (f unitFailures) recent(now int64) []FailingUnit {
	return slices.DeleteFunc(slices.Clone(f.Units), func(u FailingUnit) bool { return time.Duration(now-u.Streak.LastAt).Abs() >= failingOwnerLife })
}

var failingUnits = DefineTable(Table[unitFailures]{
	Name: "failing_units", Section: 32, Level: UnitsLevel, Backup: BackupOmit, Key: unitFailures.key,
})

// unitFailuresOf returns a copy of the row for a task, which may have no units.
func (m *machine) unitFailuresOf(t *task, now int64) unitFailures {
	f := unitFailures{Namespace: NamespaceName(t.shape.Namespace), Owner: t.owner.name}
	if _, inArray := m.arrayOf(t); inArray {
		f.Array = t.shape.Step
	}
	stored, _ := failingUnits.Get(m, f.key())
	f.Units = stored.recent(now)
	return f
}

// noteUnitFailure counts a failed attempt against those of its units for which its node has
// others. It reports whether enough of those are left, so that the node is not to blame.
func (m *machine) noteUnitFailure(t *task) (nodeIsSpared bool) {
	if len(m.unitsOf(t)) == 0 || t.shape.IsWorkspace() || m.nodes[t.last] == nil {
		return false
	}
	n := m.nodes[t.last]
	blamed := slices.DeleteFunc(slices.Clone(m.unitsOf(t)), func(u Unit) bool { return !n.canDoWithout(&t.shape.Shape, []Unit{u}) })
	if len(blamed) == 0 {
		return false
	}
	f := m.unitFailuresOf(t, m.now)
	if len(f.Units) == 0 {
		m.makeRoomForUnitFailures(f.Namespace)
	}
	for _, u := range blamed {
		streak := f.streakOf(n.id, u)
		streak.LastAt = m.now
		if t.failures == 1 { // a task that fails again is probably at fault itself
			streak.Failures++
		}
	}
	failingUnits.Put(m, f)
	return n.canDoWithout(&t.shape.Shape, unitsOn(n.id, f.Units))
}

// streakOf adds the unit to the list if that lacks it.
func (f *unitFailures) streakOf(on NodeID, unit Unit) *FailingNode {
	at := slices.IndexFunc(f.Units, func(u FailingUnit) bool { return u.Streak.Node == on && u.Unit.Name == unit.Name })
	if at >= 0 {
		return &f.Units[at].Streak
	}
	if len(f.Units) >= maxFailingUnits {
		slices.SortStableFunc(f.Units, func(a, b FailingUnit) int { return cmp.Compare(a.Streak.Failures, b.Streak.Failures) })
		f.Units = f.Units[1:]
	}
	f.Units = append(f.Units, FailingUnit{unit, FailingNode{Node: on}})
	return &f.Units[len(f.Units)-1].Streak
}

// makeRoomForUnitFailures deletes a namespace's expired rows, and one more if it is at its bound.
func (m *machine) makeRoomForUnitFailures(namespace string) {
	var kept []string
	for _, f := range failingUnits.List(m, namespace+"/") {
		if len(f.recent(m.now)) == 0 {
			failingUnits.Delete(m, f.key())
		} else {
			kept = append(kept, f.key())
		}
	}
	if len(kept) >= maxFailingOwners {
		failingUnits.Delete(m, kept[0])
	}
}

func (m *machine) noteUnitSuccess(t *task) {
	if len(m.unitsOf(t)) == 0 || t.shape.IsWorkspace() {
		return
	}
	f := m.unitFailuresOf(t, m.now)
	if len(f.Units) == 0 {
		return
	}
	f.Units = slices.DeleteFunc(f.Units, func(u FailingUnit) bool { return u.Streak.Node == t.last && m.holdsUnit(t, u.Unit.Name) })
	for i := range f.Units {
		f.Units[i].Streak.Elsewhere++
	}
	if len(f.Units) == 0 {
		failingUnits.Delete(m, f.key())
	} else {
		failingUnits.Put(m, f)
	}
}

func unitsOn(id NodeID, failing []FailingUnit) (units []Unit) {
	for _, f := range failing {
		if f.Streak.Node == id {
			units = append(units, f.Unit)
		}
	}
	return units
}

// canDoWithout reports whether the node's other units would suffice for a task.
func (n *node) canDoWithout(s *Shape, units []Unit) bool {
	left := n.devices.ForOneTask
	for _, u := range units {
		for kind := range u.Slots.All() {
			left = left.With(kind, left.Count(kind)-1)
		}
	}
	return left.Lacks(s.Devices) == ""
}

// freeSlots returns what no attempt holds of some of a node's units, of the kinds that a task wants.
func (m *machine) freeSlots(n *node, s *Shape, units []Unit) (free Devices) {
	for _, u := range units {
		var holders int64
		for other := n.running.head; other != nil; other = other.next {
			if m.holdsUnit(other, u.Name) {
				holders++
			}
		}
		for kind, slots := range u.Slots.All() {
			if s.Devices.Count(kind) > 0 {
				free = free.With(kind, free.Count(kind)+max(0, slots-holders))
			}
		}
	}
	return free
}

// unitsToAvoid returns the most units that a ready task, or one that has yet to pick its units,
// can afford to avoid. After its pause a unit gets another chance, but not with a retry.
func (s nodeSearch) unitsToAvoid() []FailingUnit {
	t := s.t
	if t.shape.Devices == "" || t.shape.IsWorkspace() || failingUnits.Len(s.m) == 0 {
		return nil
	}
	waited := time.Duration(t.waited)
	if t.ready {
		waited += durationBetween(t.dueAt, s.now)
	}
	if limit := t.shape.QueueTimeout; limit > 0 && waited > limit/2 {
		return nil
	}
	failing := s.m.unitFailuresOf(t, s.now).Units
	isRetry := t.failures > 0
	if isRetry && s.worthAvoiding(failing) {
		return failing
	}
	failing = slices.DeleteFunc(failing, func(u FailingUnit) bool {
		return u.Streak.Failures < failingStreak || !isRetry && s.now >= u.Streak.pausedUntil()
	})
	if s.worthAvoiding(failing) {
		return failing
	}
	return nil
}

// worthAvoiding reports whether other units are worth waiting for.
func (s nodeSearch) worthAvoiding(failing []FailingUnit) bool {
	if len(failing) == 0 {
		return false
	}
	shape := &s.t.shape.Shape
	allSuspect := !slices.ContainsFunc(failing, func(u FailingUnit) bool { return !u.Streak.Suspect() })
	waitsForAny := allSuspect || durationBetween(s.t.dueAt, s.now) < elsewhereWait
	return s.anyBut(nil, func(n *node) bool {
		avoided := unitsOn(n.id, failing)
		return n.canDoWithout(shape, avoided) && (waitsForAny || s.hasOtherUnitsFree(n, avoided) || s.runsSibling(n, avoided))
	})
}

func (s nodeSearch) hasOtherUnitsFree(n *node, avoided []Unit) bool {
	shape := &s.t.shape.Shape
	without := *n
	without.devices.Used.Units = s.m.unitsInUse(n).Plus(s.m.freeSlots(n, shape, avoided), 1)
	if s.t.node == n {
		without.use(shape.Reservation(), -1)
	}
	return s.m.hasSpace(&without, shape)
}

// runsSibling reports whether a task of the same step, or a similar one that was submitted at about
// the same time, runs on other units. A broken unit can fail a whole array before any task succeeds.
func (s nodeSearch) runsSibling(n *node, avoided []Unit) bool {
	t := s.t
	for other := n.running.head; other != nil; other = other.next {
		sameStep := t.shape.Step.Job != 0 && other.shape.Step == t.shape.Step
		similar := other.owner == t.owner && other.shape.class == t.shape.class
		together := time.Duration(other.submittedAt-t.submittedAt).Abs() < elsewhereWait
		isSibling := other != t && (sameStep || similar && together)
		if isSibling && !slices.ContainsFunc(avoided, func(u Unit) bool { return s.m.holdsUnit(other, u.Name) }) {
			return true
		}
	}
	return false
}

// AvoidedUnits are units of one node that a task should not get.
type AvoidedUnits struct {
	Node  NodeID
	Units []Unit
	// MustBeFree is how many devices the node needs to have free, for the task to get others.
	MustBeFree Devices
	// Holders are the preemptible attempts that have some. Stopping one adds to MustBeFree.
	Holders []UnitHolder
}

// UnitHolder is a preemptible attempt with units that a task avoids.
type UnitHolder struct {
	Holding
	Units Devices // of the kinds that the task wants
}

func (m *machine) preemptibleHolders(n *node, s *Shape, units []Unit) (holders []UnitHolder) {
	for other := n.running.head; other != nil && !s.Preemptible; other = other.next {
		var held Devices
		for _, u := range units {
			for kind := range u.Slots.All() {
				if s.Devices.Count(kind) > 0 && m.holdsUnit(other, u.Name) {
					held = held.With(kind, held.Count(kind)+1)
				}
			}
		}
		if held != "" && other.shape.Preemptible {
			holders = append(holders, UnitHolder{m.holding(other), held})
		}
	}
	return holders
}

// UnitsToAvoid is NodesToAvoid for units. It leaves out the nodes that have none of them free or on loan.
func (s *State) UnitsToAvoid(id TaskID, now int64) (list []AvoidedUnits) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil || !t.ready {
		return nil
	}
	failing := nodeSearch{s.m, t, now}.unitsToAvoid()
	for _, f := range failing {
		n := s.m.nodes[f.Streak.Node]
		if n == nil || slices.ContainsFunc(list, func(a AvoidedUnits) bool { return a.Node == n.id }) {
			continue
		}
		units := unitsOn(n.id, failing)
		free := s.m.freeSlots(n, &t.shape.Shape, units)
		holders := s.m.preemptibleHolders(n, &t.shape.Shape, units)
		if free != "" || len(holders) > 0 {
			list = append(list, AvoidedUnits{n.id, units, free.Plus(t.shape.Devices, 1), holders})
		}
	}
	return list
}

// UnitAdvice tells a worker how to pick the units of an attempt.
type UnitAdvice struct {
	Avoid []string `cbor:"1,keyasint,omitempty"`
	// Last are the units to take only if no others are free.
	Last []string `cbor:"2,keyasint,omitempty"`
	// Awaited are the models that other attempts on the node are about to take.
	Awaited Devices `cbor:"3,keyasint,omitempty"`
}

// AdviseOnUnits returns the advice for a running task.
func (s *State) AdviseOnUnits(id TaskID, now int64) (advice UnitAdvice) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil || t.state != Running {
		return advice
	}
	for _, u := range unitsOn(t.node.id, nodeSearch{s.m, t, now}.unitsToAvoid()) {
		advice.Avoid = append(advice.Avoid, u.Name)
	}
	for _, u := range unitsOn(t.node.id, s.m.unitFailuresOf(t, now).Units) {
		advice.Last = append(advice.Last, u.Name)
	}
	advice.Awaited = s.m.awaitedModels(t)
	return advice
}

// forgetFailingUnits runs when a node's offer changes, as after a restart without a broken unit.
// The offer no longer counts that one, so tasks would otherwise leave a good one idle in its place.
func (m *machine) forgetFailingUnits(on NodeID) {
	for _, f := range failingUnits.List(m, "") {
		others := slices.DeleteFunc(slices.Clone(f.Units), func(u FailingUnit) bool { return u.Streak.Node == on })
		switch len(others) {
		case len(f.Units):
		case 0:
			failingUnits.Delete(m, f.key())
		default:
			f.Units = others
			failingUnits.Put(m, f)
		}
	}
}

// SuspectUnits is SuspectNodes for units.
func SuspectUnits(r Reader, now int64) map[string][]FailingUnit {
	suspects := map[string][]FailingUnit{}
	for f := range failingUnits.Scan(r.View(), "", "") {
		for _, u := range f.Units {
			if u.Streak.Suspect() && durationBetween(u.Streak.LastAt, now) <= lastNodePause {
				suspects[f.Namespace] = append(suspects[f.Namespace], u)
			}
		}
	}
	return suspects
}
