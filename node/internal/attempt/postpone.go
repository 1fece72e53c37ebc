package attempt

import (
	"context"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/feature"
	"holdfast/node/rpc"
)

// revokeTimeout bounds the wait for the leader to revoke a postponed attempt.
const revokeTimeout = time.Minute

var postpone = DefineMethod("postpone", func(ctx context.Context, h *feature.Host, task *Task, message string) (bool, error) {
	if h.State.RequireLevel(fsm.PostponeLevel, "").Code != fsm.OK {
		return false, nil
	}
	message = strings.ToValidUTF8(message[:min(len(message), fsm.MaxMessageBytes)], "")
	if message == "" {
		return false, rpc.Errorf(rpc.CodeInvalid, "the reason is missing")
	}
	_, err := h.Propose(ctx, "", fsm.CmdPostponeAttempt, fsm.PostponeAttempt{Task: task.ID, Attempt: task.Attempt, Message: message})
	return err == nil, err
})

// Postpone returns the task to the queue, where it holds no capacity and shows why it waits.
// It is for a hook that needs something outside the cluster which is failing, and that hook
// must return the result. If the cluster cannot postpone yet, the attempt is lost instead.
func (a *Attempt) Postpone(ctx context.Context, why error) error {
	postponed, _ := postpone.Call(ctx, a, why.Error()) // after an error, the state decides which it was
	if postponed {
		select {
		case <-ctx.Done():
		case <-time.After(revokeTimeout):
		}
	}
	return postponedError(why.Error())
}

// postponedError does not wrap its cause, which must not fail the attempt.
type postponedError string

func (e postponedError) Error() string { return string(e) }
