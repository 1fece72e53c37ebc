package dispatch

import (
	"testing"
	"testing/synctest"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

// recalling is a state that wants the first attempt of task 1 back.
type recalling struct{ *state }

func (recalling) Recalls(fsm.NodeID) []fsm.Recall { return []fsm.Recall{{Task: 1, Attempt: 1}} }

// A return with an old ticket does not count, so the worker gets the attempt again, and must hear of its recall again.
func TestRecallFollowsEachAssignmentOfAnEarlyAttempt(t *testing.T) {
	onStage(t, func(t *testing.T, s *stage) {
		s.begin()
		synctest.Wait()
		s.hub.cfg.State = recalling{s.state}
		for _, ticket := range []uint64{7, 8} {
			s.state.tasks[1] = &fsm.TaskView{ID: 1, State: fsm.Queued, EarlyOn: "n", Index: ticket, SpecBytes: []byte{0xa0}}
			s.hub.Notify([]fsm.Change{{Kind: fsm.ChangeAssigned, Task: 1, Attempt: 1, Node: "n"}})
			s.hear(&protocol.Assign{Items: []protocol.Assignment{{Key: k(1, 1), Spec: []byte{0xa0}, Ticket: ticket}}})
			s.hear(&protocol.Revoke{Recalls: []protocol.Recall{{Key: k(1, 1)}}})
		}
	})
}
