package fsm

import "cmp"

// A priority decides three orders: that of one user's tasks (CompareOwn), that
// between users, and who preempts whom. Fair share, which breaks ties between users, is the scheduler's.

// DefaultPriority is the priority of a task that names none.
const DefaultPriority = 50

// PublicRank is a shape's Rank against other users.
func (q *Quota) PublicRank(s *Shape) int { return rank(q.publicPriority(s), s.Preemptible) }

// publicPriority ignores a priority below the default, which orders only a user's own tasks.
// The cap applies here because a task may have been queued before it was set.
func (q *Quota) publicPriority(s *Shape) uint8 {
	return q.CapPriority(max(s.Priority, DefaultPriority))
}

// Precedence says which preemptible attempts a task may stop. The zero value stops none.
// Tasks of different users have equal values unless a low priority sets them apart.
type Precedence struct {
	ordinary    bool
	public, own uint8
	user        userKey // only if those two differ
	reclaims    bool
}

// PrecedenceOf returns that of a task, given its namespace.
func PrecedenceOf(s *Shape, owner string, n *NamespaceView, level uint32) Precedence {
	q := &n.Quota
	if s.Preemptible { // a borrower must never preempt, or two teams could stop each other for ever
		return Precedence{reclaims: q.Reclaim && q.Borrowed(n.Usage) == Resources{} && q.OwnHeadroom(n.Usage, s) > 0}
	}
	own := q.CapPriority(s.Priority)
	if public := q.publicPriority(s); public != own && level >= publicPreemptionLevel {
		return Precedence{ordinary: true, public: public, own: own, user: userKey{s.Namespace, owner}}
	}
	return Precedence{ordinary: true, public: own, own: own}
}

// Preempts reports whether the task may stop the attempts of a loan.
func (p Precedence) Preempts(l *Loan) bool {
	switch {
	case !p.ordinary:
		return p.reclaims && l.Borrowed()
	case p.own != p.public && p.user == (userKey{l.Shape.Namespace, l.Owner}):
		return l.Priority <= p.own
	}
	return l.Priority <= p.public
}

// Protection returns what speaks against preempting a loan, apart from the work that is lost.
// Borrowers have the least.
func (l *Loan) Protection() int {
	if l.Borrowed() {
		return 0
	}
	return 1 + int(l.Priority)
}

// CompareVictims is negative if the first attempt should be preempted before the second.
func CompareVictims(a, b Holding) int {
	return cmp.Or(
		cmp.Compare(a.Loan.Protection(), b.Loan.Protection()),
		cmp.Compare(a.Loan.borrowerPriority(), b.Loan.borrowerPriority()),
		cmp.Compare(b.StartedAt, a.StartedAt),
		cmp.Compare(b.Task, a.Task))
}

// borrowerPriority orders borrowers, whose Priority is always zero.
func (l *Loan) borrowerPriority() uint8 {
	if !l.Borrowed() || l.Shape == nil {
		return 0
	}
	return l.Shape.Priority
}

// protect sets a loan's Priority and Excess. A priority does not protect the tasks of a
// namespace that is beyond its quota.
func (m *machine) protect(l *Loan) {
	n := m.viewNamespace(l.Shape.Namespace)
	l.Excess = n.Quota.Borrowed(n.Usage)
	l.Priority = n.Quota.CapPriority(l.Shape.Priority)
	if l.Borrowed() {
		l.Priority = 0
	}
}

func (m *machine) precedenceOf(s *Shape, owner string) Precedence {
	n := m.viewNamespace(s.Namespace)
	return PrecedenceOf(s, owner, &n, m.cluster.Level)
}
