package fsm

import (
	"slices"
	"time"
)

// A preemptible attempt has its capacity on loan. To take that back, the leader recalls the attempt
// (sched_claims.go), or its worker stops it for a workspace. Either way the worker reports EndPreempted.

const (
	// MaxPreemptibleGrace bounds the Spec.KillGrace of a preemptible task.
	MaxPreemptibleGrace = 2 * time.Minute
	// CheckpointTime is how long a victim tries to store its outputs while that fails.
	CheckpointTime = time.Minute
	// ClaimTimeout is how long a task waits for its victims before it looks for others.
	ClaimTimeout = MaxPreemptibleGrace + CheckpointTime
)

// countPreemption records the task's last attempt for the task, its job, its owner and the cluster.
func (m *machine) countPreemption(t *task) {
	namespace := NamespaceName(t.shape.Namespace)
	lost := min(t.result.WallTime, MaxDuration)
	files, _ := StoredFiles.Get(m, TaskFiles{Namespace: namespace, Task: t.id}.Key())
	checkpointed := files.Attempt == t.attempt && files.Outputs != "" && specField(t.spec, specKeyResume) != nil
	if checkpointed {
		lost = min(lost, max(0, t.result.SetupTime+t.result.StoreTime))
	}
	one := Preemptions{1, lost.Milliseconds()}

	t.preempted = new(t.preemptions().plus(one))
	m.totals.Preemptions = m.totals.Preemptions.plus(one)
	row := m.openLedgerRow(DayOf(m.now), namespace, ledgerOwner(t))
	row.Sum.add(Consumption{Preemptions: one})
	m.putLedgerRow(row)
	if j, ok := m.editJob(t.shape.Step.Job); ok && uint(t.shape.Step.Step) < uint(len(j.Steps)) {
		step := &j.Steps[t.shape.Step.Step]
		step.Preemptions = step.Preemptions.plus(one)
		Jobs.Put(m, j)
	}
}

// Loan is some preemptible attempts on a node that are alike.
type Loan struct {
	Node           NodeID
	Owner          string
	Shape          *Shape    // as in a ClassView
	CPULimitMillis int64     // of each
	Models         Devices   // that each holds without having asked for them
	Count          int64     // a negative one corrects another entry of its list
	Priority       uint8     // the least that may preempt them
	Leaving        bool      // they have been told to stop
	Excess         Resources // by how much their namespace's preemptible tasks exceed its quota
}

// Borrowed reports whether the loan's namespace is beyond its quota.
func (l *Loan) Borrowed() bool { return l.Excess != Resources{} }

// loanWithModels is task.loan for the scheduler.
func (m *machine) loanWithModels(t *task, count int64) Loan {
	l := t.loan(count)
	if t.shape.Devices != "" && t.node.hasMixedGPUs() {
		l.Models = m.unaskedModels(t)
	}
	return l
}

// loansOn is node.loans, with an entry for each attempt where their models may differ.
func (m *machine) loansOn(n *node) (list []Loan) {
	if len(n.loans) == 0 || !n.hasMixedGPUs() {
		return n.loans
	}
	for t := n.running.head; t != nil; t = t.next {
		if t.shape.Preemptible {
			list = append(list, m.loanWithModels(t, 1))
		}
	}
	return list
}

// loanOf returns the zero Loan for a running task that is not preemptible, and for a victim that
// is overdue, as one may be whose command has ended and whose outputs cannot be stored.
func (m *machine) loanOf(t *task) Loan {
	if !t.shape.Preemptible {
		return Loan{}
	}
	l := m.loanWithModels(t, 1)
	m.protect(&l)
	if recalls.Len(m) == 0 {
		return l
	}
	r, _ := recalls.Get(m, recallKey(t.node.id, t.id))
	l.Leaving = r.PreemptedAt != 0
	if l.Leaving && durationBetween(r.PreemptedAt, m.now) >= ClaimTimeout {
		return Loan{}
	}
	return l
}

// victims returns the running tasks that have a reservation, and have been told to give it up.
func (m *machine) victims() (list []*task) {
	for r := range recalls.Scan(m, "", "") {
		if t := m.tasks.get(r.Task); r.PreemptedAt != 0 && t != nil && t.state == Running && !t.awaitsTurn {
			list = append(list, t)
		}
	}
	return list
}

// viewLoans lists those of all nodes.
func (m *machine) viewLoans() (list []Loan) {
	for _, n := range m.nodeOrder {
		list = append(list, m.loansOn(n)...)
	}
	if len(list) == 0 {
		return nil
	}
	for _, t := range m.victims() {
		list = append(list, m.loanWithModels(t, -1))
		if l := m.loanOf(t); l.Leaving {
			list = append(list, l)
		}
	}
	for i := range list {
		m.protect(&list[i])
	}
	return list
}

// TakeLoan counts a loan's attempts, or with -1 undoes that.
func (w *WorkerView) TakeLoan(l *Loan, sign int64) {
	w.Take(l.Shape.Reservation(), sign*l.Count)
	if l.Models != "" {
		w.Devices.Used.Units = w.Devices.Used.Units.Plus(l.Models, sign*l.Count)
	}
	w.CPULimitMillis += sign * l.Count * l.CPULimitMillis
}

// WorkersFor is WorkersWithout for an ordinary task of some priority against everyone.
func (v PlanView) WorkersFor(priority uint8) []WorkerView {
	return v.WorkersWithout(Precedence{ordinary: true, public: priority, own: priority})
}

// WorkersWithout returns the workers as they would be without the attempts that a task may preempt.
func (v PlanView) WorkersWithout(p Precedence) []WorkerView {
	if len(v.Loans) == 0 || p == (Precedence{}) {
		return v.Workers
	}
	workers := slices.Clone(v.Workers)
	byID := make(map[NodeID]*WorkerView, len(workers))
	for i := range workers {
		byID[workers[i].ID] = &workers[i]
	}
	for i, l := range v.Loans {
		if w := byID[l.Node]; w != nil && p.Preempts(&v.Loans[i]) {
			w.TakeLoan(&v.Loans[i], -1)
		}
	}
	return workers
}

// Borrowed returns by how much a namespace's preemptible tasks exceed its quota.
func (q Quota) Borrowed(u NamespaceUsage) Resources {
	beyond := func(used, limit, preemptible int64) int64 {
		if limit == 0 {
			return 0
		}
		return min(max(used-limit, 0), preemptible)
	}
	borrowed := Resources{
		CPUMillis:   beyond(u.CPUMillis, q.CPUMillis, u.Preemptible.CPUMillis),
		MemoryBytes: beyond(u.MemoryBytes, q.MemoryBytes, u.Preemptible.MemoryBytes),
	}
	used, lent := q.Counted(u.Devices), q.Counted(u.Preemptible.Devices)
	for kind, limit := range q.Devices.All() {
		borrowed.Devices = borrowed.Devices.With(kind, beyond(used.Count(kind), limit, lent.Count(kind)))
	}
	return borrowed
}

// OwnHeadroom is Headroom without the tasks that would borrow.
func (q Quota) OwnHeadroom(u NamespaceUsage, s *Shape) int {
	q.Borrow = q.Borrow && !s.Preemptible
	return q.Headroom(u, s)
}
