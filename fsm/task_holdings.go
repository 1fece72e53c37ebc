package fsm

import "holdfast/fsm/internal/wire"

// This file counts what running tasks hold. The sums are derived, and never stored.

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
