package attempt

import (
	"context"
	"errors"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/rpc"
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

// Both methods report false if the cluster's feature level is too low. Older nodes know only the second.
var (
	postponeFor  = DefineMethod("postpone_for", proposePostponement)
	postponeText = DefineMethod("postpone", func(ctx context.Context, h *feature.Host, task *Task, text string) (bool, error) {
		return proposePostponement(ctx, h, task, postponeRequest{Text: text})
	})
)

func proposePostponement(ctx context.Context, h *feature.Host, task *Task, req postponeRequest) (bool, error) {
	if h.State.RequireLevel(fsm.PostponeLevel, "").Code != fsm.OK {
		return false, nil
	}
	why := WaitReason(req.Code, req.Subject, req.Text)
	cmd := fsm.PostponeAttempt{Task: task.ID, Attempt: task.Attempt, Message: asMessage(why.Text)}
	if cmd.Message == "" {
		return false, rpc.Errorf(rpc.CodeInvalid, "the reason is missing")
	}
	if h.State.RequireLevel(fsm.WaitCodeLevel, "").Code == fsm.OK {
		cmd.Code, cmd.Subject = why.Code, asMessage(why.Subject)
	}
	_, err := h.Propose(ctx, "", fsm.CmdPostponeAttempt, cmd)
	return err == nil, err
}

// Postpone lets a handler return its task to the queue. The error, which is never nil, ends the worker's call.
func (t *Task) Postpone(ctx context.Context, h *feature.Host, why client.WaitReason) error {
	postponed, err := proposePostponement(ctx, h, t, postponeRequest{why.Text, why.Code, why.Subject})
	if err != nil {
		return err
	}
	if !postponed { // the cluster's feature level is too low, so the task fails
		return rpc.Errorf(rpc.CodeInvalid, "%s", why.Text)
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
	req := postponeRequest{why.Text, why.Code, why.Subject}
	postponed, err := postponeFor.Try(ctx, a, 0, req)
	if refusal, ok := errors.AsType[*rpc.Error](err); ok && refusal.Code == rpc.CodeNotFound {
		postponed, _ = postponeText.Call(ctx, a, why.Text)
	} else if err != nil {
		postponed, _ = postponeFor.Call(ctx, a, req)
	}
	pause := pauseInPlace // also after an error, when the state decides what has happened
	if postponed {
		pause = revokeTimeout
	}
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
}
