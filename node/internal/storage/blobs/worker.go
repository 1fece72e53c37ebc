package blobs

import (
	"context"
	"errors"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/rpc"
)

// AttemptError converts a Store's error for an attempt.Handler to return, so that
// the worker retries only what can change.
func AttemptError(err error) error {
	if e, ok := errors.AsType[*pipeline.Error](err); ok {
		if e.Code == client.CodeUnavailable {
			return rpc.Errorf(rpc.CodeUnavailable, "%s", e.Detail)
		}
		if errors.Is(e, ErrServersFull) {
			return rpc.Errorf(rpc.CodeNoSpace, "%s", e.Detail)
		}
		return rpc.Errorf(rpc.CodeInvalid, "%s", e.Detail)
	}
	if e, ok := errors.AsType[*fsm.RefusedError](err); ok && e.Code != fsm.CodeUnavailable {
		return rpc.Errorf(rpc.CodeInvalid, "%s", e.Detail)
	}
	return err
}

// DefineMethod declares a call from a worker that acts in its task's namespace.
func DefineMethod[Req, Resp any](name string, handle func(ctx context.Context, s *Store, task *attempt.Task, req Req) (Resp, error)) *attempt.Method[Req, Resp] {
	return attempt.DefineMethod("blobs."+name, func(ctx context.Context, h *feature.Host, task *attempt.Task, req Req) (Resp, error) {
		if task.Shape.WritesVolume() || task.Spec.OutputTo != nil { // for the latter, so that a full quota refuses no manifest
			ctx = WithOverdraft(ctx, writerOverdraftBytes)
		}
		resp, err := handle(ctx, Feature.Of(h), task, req)
		return resp, AttemptError(err)
	}).Bulk(time.Minute)
}

// transferError is a failure to talk to the servers, or a refusal by them.
type transferError struct{ error }

func (e transferError) Unwrap() error { return e.error }

// TransferFailure marks the error of a call to the servers for Temporary. It keeps nil.
func TransferFailure(err error) error {
	if err == nil {
		return nil
	}
	return transferError{err}
}

// Temporary reports whether another attempt might not meet an error of a transfer, or an outage.
func Temporary(err error) bool {
	_, transfer := errors.AsType[transferError](err)
	_, final := errors.AsType[*worker.SpecError](err)
	_, outage := errors.AsType[*attempt.Outage](err)
	return (transfer || outage) && !final
}

// showProgress has the attempt's status describe a transfer, unless it has a graver reason to wait.
func showProgress(a *attempt.Attempt, code string, describe func() string) (hide func()) {
	return a.Show(func(status *attempt.Status) {
		if status.Waiting == "" {
			status.Wait(code, "", describe())
		}
	})
}
