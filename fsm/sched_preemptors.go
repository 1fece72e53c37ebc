package fsm

import "time"

// A user who keeps cancelling the tasks that have just preempted others' work must pause. The
// pause doubles each time, so the victims finish however long they take.
const (
	freeCancellations = 3
	firstPreemptPause = 30 * time.Second
	maxPauseDoublings = 14 // almost six days
	// cancellationsKept is how long they are remembered after the end of a pause.
	cancellationsKept = 15 * time.Minute
)

// preemptor is a user who has recently preempted the work of others.
type preemptor struct {
	Namespace     string `cbor:"1,keyasint"`
	Owner         string `cbor:"2,keyasint"`
	Task          TaskID `cbor:"3,keyasint"` // the latest that did
	PreemptedAt   int64  `cbor:"4,keyasint"`
	Cancellations uint32 `cbor:"5,keyasint,omitempty"`
	CancelledAt   int64  `cbor:"6,keyasint,omitempty"`
}

var preemptors = DefineTable(Table[preemptor]{
	Name: "preemptors", Section: 42, Level: PreemptionLevel, Backup: BackupOmit,
	Key: func(p preemptor) string { return p.Namespace + "/" + p.Owner },
})

func findPreemptor(r Reader, storedNamespace, owner string) preemptor {
	p := preemptor{Namespace: NamespaceName(storedNamespace), Owner: owner}
	if preemptors.Len(r) == 0 {
		return p
	}
	if stored, ok := preemptors.Get(r, preemptors.Key(p)); ok {
		return stored
	}
	return p
}

func (p preemptor) pausedUntil() int64 {
	if p.Cancellations <= freeCancellations {
		return 0
	}
	return p.CancelledAt + int64(firstPreemptPause<<min(p.Cancellations-freeCancellations-1, maxPauseDoublings))
}

func (p preemptor) forgiven(now int64) bool {
	return durationBetween(max(p.CancelledAt, p.pausedUntil()), now) > cancellationsKept
}

// PreemptsAfter returns the time, in Unix nanoseconds, before which a task preempts nothing. Its
// owner's pause does not hold a workspace.
func PreemptsAfter(r Reader, t *TaskView) int64 {
	if t.Shape.IsWorkspace() {
		return 0
	}
	return findPreemptor(r, t.Shape.Namespace, t.Owner).pausedUntil()
}

func (m *machine) notePreemptor(t, victim *task) {
	if t.owner == victim.owner {
		return
	}
	p := findPreemptor(m, t.shape.Namespace, t.owner.name)
	p.Task, p.PreemptedAt = t.id, m.now
	preemptors.Put(m, p)
}

// noteCancelled also takes a task that has expired in the queue. It ignores a workspace that has started, for which a short life is normal.
func (m *machine) noteCancelled(t *task) {
	p := findPreemptor(m, t.shape.Namespace, t.owner.name)
	served := t.shape.IsWorkspace() && t.attempt > 0
	if p.Task != t.id || served || durationBetween(p.PreemptedAt, m.now) > ClaimTimeout {
		return
	}
	if p.forgiven(m.now) {
		p.Cancellations = 0
	}
	p.Cancellations++
	p.CancelledAt = m.now
	preemptors.Put(m, p)
}

// noteRanToEnd ends a row of cancellations, unless that has already led to a pause which still lasts.
// Only an ordinary task that came after the last cancelled one is between them: older work goes on regardless.
func (m *machine) noteRanToEnd(t *task) {
	if m.cluster.Level < cancellationStreakLevel || t.shape.Preemptible {
		return
	}
	p := findPreemptor(m, t.shape.Namespace, t.owner.name)
	cameLater := t.id == p.Task || t.submittedAt >= p.CancelledAt
	if p.Cancellations == 0 || !cameLater || m.now < p.pausedUntil() {
		return
	}
	p.Cancellations = 0
	preemptors.Put(m, p)
}

func (m *machine) prunePreemptors() {
	for p := range preemptors.Scan(m, "", "") {
		if p.forgiven(m.now) && durationBetween(p.PreemptedAt, m.now) > ClaimTimeout {
			preemptors.Delete(m, preemptors.Key(p))
		}
	}
}
