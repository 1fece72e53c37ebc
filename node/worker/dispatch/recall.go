package dispatch

import (
	"slices"

	"holdfast/fsm"
	"holdfast/node/worker/protocol"
)

// recaller is a state that can want attempts back.
type recaller interface {
	Recalls(fsm.NodeID) []fsm.Recall
}

var _ recaller = (*fsm.State)(nil)

// sendRecalls asks the worker for what the state wants back, once in each session.
func (s *session) sendRecalls() error {
	state, ok := s.hub.cfg.State.(recaller)
	if !ok {
		return nil
	}
	wanted := state.Recalls(s.peer)
	if len(wanted) == 0 {
		s.recalled = nil
		return nil
	}
	if node, _ := s.hub.cfg.State.Node(s.peer); node.FeatureLevel < fsm.RecallLevel {
		return s.send(&protocol.Revoke{
			EndBatches: true,
			Checkpoint: slices.ContainsFunc(wanted, func(r fsm.Recall) bool { return r.Stop }),
		})
	}
	sent := s.recalled
	s.recalled = make(map[fsm.Recall]bool, len(wanted))
	var items []protocol.Recall
	for _, r := range wanted {
		s.recalled[r] = true
		if !sent[r] {
			items = append(items, protocol.Recall{Key: protocol.Key{Task: r.Task, Attempt: r.Attempt}, Why: r.Why, Stop: r.Stop, Preempt: r.Preempt, Requeue: r.Requeue})
		}
	}
	for part := range slices.Chunk(items, protocol.MaxAttempts) {
		if err := s.send(&protocol.Revoke{Recalls: part}); err != nil {
			return err
		}
	}
	return nil
}
