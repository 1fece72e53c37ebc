package attempt

import (
	"context"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
)

const (
	// revokeTimeout bounds the wait for the leader to revoke a postponed attempt.
	revokeTimeout = time.Minute
	// pauseInPlace is how long an attempt that cannot be postponed waits on its node.
	pauseInPlace = 10 * time.Second
)

type postponeRequest struct {
	Text    string `cbor:"1,keyasint"`
	Code    string `cbor:"2,keyasint,omitempty"`
	Subject string `cbor:"3,keyasint,omitempty"`
}

// postponeFor responds with true, because a worker of 0.14.0 decodes a boolean.
var postponeFor = DefineMethod("postpone_for", func(ctx context.Context, h *feature.Host, task *Task, req postponeRequest) (bool, error) {
	return true, proposePostponement(ctx, h, task, req)
})

func proposePostponement(ctx context.Context, h *feature.Host, task *Task, req postponeRequest) error {
	why := WaitReason(req.Code, req.Subject, req.Text)
	cmd := fsm.PostponeAttempt{Task: task.ID, Attempt: task.Attempt, Message: asMessage(why.Text), Code: why.Code, Subject: asMessage(why.Subject)}
	if cmd.Message == "" {
		return rpc.Errorf(rpc.CodeInvalid, "the reason is missing")
	}
	_, err := h.Propose(ctx, "", fsm.CmdPostponeAttempt, cmd)
	return err
}

// Postpone lets a handler return its task to the queue. The error, which is never nil, ends the worker's call.
func (t *Task) Postpone(ctx context.Context, h *feature.Host, why client.WaitReason) error {
	if err := proposePostponement(ctx, h, t, postponeRequest{why.Text, why.Code, why.Subject}); err != nil {
		return err
	}
	return rpc.Errorf(rpc.CodeForbidden, "%s", why.Text)
}

func asMessage(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), fsm.MaxMessageBytes)], "")
}

// Postpone returns the task to the queue, where it holds no capacity and shows why it waits.
// It returns when the attempt has been revoked, which ends ctx. If the cluster cannot postpone
// it, it returns after a pause.
func (a *Attempt) Postpone(ctx context.Context, why client.WaitReason) {
	defer a.Show(func(status *Status) { status.Wait(why.Code, why.Subject, why.Text) })()
	pause := pauseInPlace // after an error, the state decides what has happened
	if _, err := postponeFor.Call(ctx, a, postponeRequest{why.Text, why.Code, why.Subject}); err == nil {
		pause = revokeTimeout
	}
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
}
