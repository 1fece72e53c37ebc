package fsm

import (
	"slices"
	"time"
)

// An attempt may outlive its worker's lease by an extension, which the worker
// and every leader compute from the same committed values. Changing the formula
// therefore needs a new feature level. Package node/worker/lease has the proof.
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
