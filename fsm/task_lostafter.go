package fsm

import (
	"slices"
	"time"
)

// An attempt may outlive its worker's lease by an extension, which the worker
// and every leader compute from the same committed values. Changing the formula
// therefore needs a new feature level. Package node/internal/framework/worker/lease has the proof.
const (
	// MaxLostAfter bounds Shape.LostAfter.
	MaxLostAfter = 24 * time.Hour

	// By default an attempt tolerates a tenth of its age, up to five minutes. See also State.ToleranceOf.
	defaultLostAfterParts = 10
	maxDefaultLostAfter   = 5 * time.Minute

	// WorkspaceLostAfter is the Shape.MinLostAfter of a workspace. It covers 30 s without
	// a server, and the election and reconnection that follow.
	WorkspaceLostAfter = 45 * time.Second
)

// LeaseExtension returns how much longer than the lease an attempt may run
// without a renewal. renewedAt is State.LeaseTime as of the last renewal.
func (s *Shape) LeaseExtension(lease time.Duration, startedAt, renewedAt int64) time.Duration {
	return s.Tolerance().Extension(lease, startedAt, renewedAt)
}

// waitForHome is how long a queued workspace waits for the node that has its unsaved changes.
// By default that includes the time for which the node was lost while its attempts ran on.
func (m *machine) waitForHome(t *task, home NodeID, since int64) time.Duration {
	note, _ := NodeNotes.Get(m, string(home))
	if note.Dead {
		return 0
	}
	if t.shape.LostAfter != 0 {
		return t.shape.LostAfter
	}
	if note.LostAt == 0 {
		return homeWait
	}
	return homeWait - durationBetween(note.LostAt, since)
}

// LeaseTime is the state's time, or 0 while a node that ignores extensions
// could still become the leader.
func (s *State) LeaseTime() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.m.cluster.Level < lostAfterLevel {
		return 0
	}
	return s.m.now
}

// ExpireAttempts is ExpireWorker, except that the attempts of the tasks in Keep
// stay with the lost node. It can be repeated with a shorter list.
type ExpireAttempts struct {
	Node        NodeID   `cbor:"1,keyasint"`
	Incarnation uint64   `cbor:"2,keyasint"`
	Keep        []TaskID `cbor:"3,keyasint,omitempty"`
}

// CmdExpireAttempts applies ExpireAttempts.
var CmdExpireAttempts = DefineCommand(105, "expire_attempts", lostAfterLevel, func(m *Tx, c *ExpireAttempts) Result {
	n, refusal := m.liveNode([]byte(c.Node))
	if n == nil {
		return refusal
	}
	if !n.registered || n.desc.Incarnation != c.Incarnation {
		return refuse(CodeConflict, "node %s is registered with another incarnation", n.id)
	}
	slices.Sort(c.Keep)
	if !n.lost {
		m.editNote(n, func(note *NodeNote) { note.LostAt = m.now })
	}
	n.lost = true
	m.loseAttempts(n, m.now, "the worker was lost", c.Keep...)
	m.changeNode(n.id)
	return Result{}
})

const (
	// MaxSuspension is how long a worker keeps an attempt frozen while it waits for a leader.
	MaxSuspension = 72 * time.Hour

	// RunTimerSlack is added to RunTimeoutGrace from LongWorkLevel on. Only the worker knows
	// how long an attempt has been suspended, has moved files or has kept its outputs.
	RunTimerSlack = 7 * 24 * time.Hour

	maxGrownTolerance = time.Hour
	// The least tolerance after one lost attempt. It doubles with each further one.
	firstRerunTolerance = 10 * time.Second
)

// Tolerance says how long an attempt may run without a renewal: a tenth of its age, within these bounds.
type Tolerance struct {
	Least time.Duration `cbor:"1,keyasint,omitempty"`
	Most  time.Duration `cbor:"2,keyasint,omitempty"`
}

// At returns the tolerance at an age.
func (t Tolerance) At(age time.Duration) time.Duration {
	return max(min(age/defaultLostAfterParts, t.Most), t.Least)
}

// Extension returns how much longer than the lease that is. renewedAt is State.LeaseTime as of the last renewal.
func (t Tolerance) Extension(lease time.Duration, startedAt, renewedAt int64) time.Duration {
	return max(0, t.At(durationBetween(startedAt, renewedAt))-lease)
}

// Tolerance returns what every release grants an attempt of this shape.
func (s *Shape) Tolerance() Tolerance {
	if s.LostAfter != 0 {
		return Tolerance{Least: s.LostAfter, Most: s.LostAfter}
	}
	return Tolerance{Least: s.MinLostAfter, Most: maxDefaultLostAfter}
}

// ToleranceOf returns that of a task's latest attempt. It never shrinks while the attempt
// lasts, so every later leader waits at least as long as the worker was told.
func (s *State) ToleranceOf(task *TaskView) Tolerance {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m.toleranceOf(task.Shape, task.SpecBytes, task.Lost)
}

func (m *machine) toleranceOf(shape *Shape, spec []byte, lost uint32) Tolerance {
	t := shape.Tolerance()
	if m.cluster.Level < LongWorkLevel || shape.LostAfter != 0 {
		return t
	}
	t.Most = maxGrownTolerance
	isWorkspace := t.Least != 0 // each of its sleeps and moves counts as a lost attempt
	if lost > 0 && !isWorkspace {
		const maxDoublings = 16 // more could overflow
		t.Least = min(firstRerunTolerance<<min(lost-1, maxDoublings), maxDefaultLostAfter)
	}
	if m.cluster.Level >= RunOnceLevel && writesSharedState(m.cluster.Level, shape, spec) {
		t.Least = max(t.Least, writerTolerance)
	}
	return t
}
