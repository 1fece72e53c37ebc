package workdir

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/bucketoutput"
)

// This file keeps the outputs that cannot be stored yet. Their attempt goes on holding its
// reservation, so they count against its namespace as the running command did.

// keepPace is slow, because each try reads all outputs.
var keepPace = poll.Pace{Min: time.Second, Max: 15 * time.Second}

// fullServersKeep is the least time for which a worker keeps outputs while the servers' disks are full.
// Short tasks would otherwise fail within seconds, and be followed by the rest of their array.
const fullServersKeep = time.Hour

var keepingOutputs = outcome.Define(outcome.Activity{
	Code:    "outputs_waiting",
	Summary: "Finished tasks{subjects} cannot store their outputs, which are kept on {nodes} for now.",
	Next:    "Fix the cause, such as a full quota; the outputs are then stored by themselves. 'holdfast get TASK' says for how long they are kept.",
	After:   keepPace.Min,
})

// keeper repeats the steps of storing an attempt's outputs, and says what the attempt waits for
// while one fails. It is safe for concurrent use.
type keeper struct {
	attempt *attempt.Attempt
	subject string
	failure atomic.Pointer[string]
	failing atomic.Int32 // steps
	hide    func()
	extend  sync.Once
}

func newKeeper(a *attempt.Attempt) *keeper {
	k := &keeper{attempt: a, subject: fmt.Sprintf("%s/%s", fsm.NamespaceName(a.Spec.Shape.Namespace), a.Key.Task)}
	k.hide = a.Show(func(s *attempt.Status) {
		if text := k.failure.Load(); text != nil && k.failing.Load() > 0 {
			s.Wait(client.WaitStoring, "", *text)
		}
	})
	return k
}

// persist is keepTrying for one step.
func (k *keeper) persist(ctx context.Context, step func() error) error {
	a, failed := k.attempt, false
	err := keepTrying(ctx, a.MayRetry, func(err error) {
		until := time.Now().Add(max(0, a.KeepsFor())).UTC().Format("2006-01-02 15:04 MST")
		text := fmt.Sprintf("the command has ended, and its outputs are kept until %s, but cannot be stored yet: %v", until, err)
		if k.failure.Swap(&text) == nil {
			a.Host.Log.Warn("keeping a finished task's outputs until they can be stored", "task", a.Key.Task, "error", err)
		}
		if !failed {
			failed = true
			k.failing.Add(1)
		}
		a.Host.Outcomes.Report(keepingOutputs, k.subject, err)
	}, func() error {
		err := step()
		k.extendIfServersFull(err)
		return err
	})
	if failed && k.failing.Add(-1) == 0 {
		a.Host.Outcomes.Report(keepingOutputs, k.subject, nil)
	}
	return err
}

// extendIfServersFull makes the attempt wait for fullServersKeep, counted from the first such error.
func (k *keeper) extendIfServersFull(err error) {
	if refusal, refused := errors.AsType[*rpc.Error](err); refused && refusal.Code == rpc.CodeNoSpace {
		k.extend.Do(func() { k.attempt.KeepFor(fullServersKeep) })
	}
}

// storeOrKeep stores an archive in the cluster.
func storeOrKeep(ctx context.Context, a *attempt.Attempt, archive blob.Source) error {
	k := newKeeper(a)
	defer k.hide()
	return k.persist(ctx, func() error { return blobs.SaveOutputs(ctx, a, archive) })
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
	_, bucketFails := errors.AsType[*bucketoutput.Fault](err)
	return blobs.Temporary(err) || refused || bucketFails || nodeIsShort
}
