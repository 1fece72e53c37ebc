package workdir

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/client/poll"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/outcome"
	"holdfast/node/worker"
)

// This file keeps the outputs that cannot be stored yet. Their attempt goes on holding its
// reservation, so they count against its namespace as the running command did.

// keepPace is slow, because each try reads all outputs.
var keepPace = poll.Pace{Min: time.Second, Max: 15 * time.Second}

var keepingOutputs = outcome.Define(outcome.Activity{
	Code:    "outputs_waiting",
	Summary: "Finished tasks{subjects} cannot store their outputs, which are kept on {nodes} for now.",
	Next:    "Fix the cause, such as a full quota; the outputs are then stored by themselves. 'holdfast get TASK' says for how long they are kept.",
	After:   keepPace.Min,
})

// storeOrKeep stores an archive, and says what the attempt waits for while that fails.
func storeOrKeep(ctx context.Context, a *attempt.Attempt, archive blob.Source) error {
	var failure atomic.Pointer[string]
	hide := a.Show(func(s *attempt.Status) {
		if text := failure.Load(); text != nil {
			s.Wait(client.WaitStoring, "", *text)
		}
	})
	defer hide()
	subject := fmt.Sprintf("%s/%s", fsm.NamespaceName(a.Spec.Shape.Namespace), a.Key.Task)
	defer a.Host.Outcomes.Report(keepingOutputs, subject, nil)
	onFailure := func(err error) {
		until := time.Now().Add(max(0, a.KeepsFor())).UTC().Format("2006-01-02 15:04 MST")
		text := fmt.Sprintf("the command has ended, and its outputs are kept until %s, but cannot be stored yet: %v", until, err)
		if failure.Swap(&text) == nil {
			a.Host.Log.Warn("keeping a finished task's outputs until they can be stored", "task", a.Key.Task, "error", err)
		}
		a.Host.Outcomes.Report(keepingOutputs, subject, err)
	}
	return keepTrying(ctx, a.MayRetry, onFailure, func() error { return blobs.SaveOutputs(ctx, a, archive) })
}

// keepTrying repeats a save while mayRetry allows. Each try sends only what is missing.
func keepTrying(ctx context.Context, mayRetry func() bool, onFailure func(error), save func() error) error {
	return keepPace.Until(ctx, func() error {
		err := save()
		if !fixable(err) || ctx.Err() != nil || !mayRetry() {
			return poll.Final(err)
		}
		onFailure(err)
		return err
	})
}

// fixable is false for a fault of the files themselves, such as their size. A server's refusal, as
// for a full quota, is a *worker.SpecError.
func fixable(err error) bool {
	_, refused := errors.AsType[*worker.SpecError](err)
	errno, _ := errors.AsType[syscall.Errno](err)
	nodeIsShort := errno.Temporary() || errno == syscall.ENOMEM || errno == syscall.ENOSPC || errno == syscall.EIO
	return blobs.Temporary(err) || refused || nodeIsShort
}
