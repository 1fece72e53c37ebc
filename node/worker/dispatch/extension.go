package dispatch

import (
	"holdfast/fsm"
	"holdfast/node/worker/lease"
	"holdfast/node/worker/protocol"
)

// extender is a lease table that lets attempts outlive the lease.
type extender interface {
	Time() int64
	Retiring(fsm.NodeID) bool
	Ended(node fsm.NodeID, incarnation uint64, task fsm.TaskID, attempt uint32)
}

var _ extender = (*lease.Keeper)(nil)

// leaseTime must be read before the renewal is recorded.
func (s *session) leaseTime() int64 {
	if x, ok := s.hub.cfg.Leases.(extender); ok {
		return x.Time()
	}
	return 0
}

// mayKeep reports whether a lost worker may keep its extended attempts.
func (s *session) mayKeep() bool {
	x, ok := s.hub.cfg.Leases.(extender)
	view, _ := s.hub.cfg.State.Node(s.peer)
	return ok && view.Incarnation == s.incarnation && x.Time() != 0 && !x.Retiring(s.peer)
}

func (s *session) noteEnded(keys []protocol.Key) {
	if x, ok := s.hub.cfg.Leases.(extender); ok {
		for _, key := range keys {
			x.Ended(s.peer, s.incarnation, key.Task, key.Attempt)
		}
	}
}

// toleranceOf returns what the leases grant an attempt, or zero for that of its shape.
func (s *session) toleranceOf(task *fsm.TaskView) fsm.Tolerance {
	state, ok := s.hub.cfg.State.(*fsm.State)
	if !ok || s.leaseTime() == 0 {
		return fsm.Tolerance{}
	}
	return state.ToleranceOf(task)
}
