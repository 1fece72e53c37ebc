// Package gang is a node's part in beginning and ending the attempts of a gang. Package fsm decides
// what one member's end means for the others, and package gangnet connects them.
//
// Member 0 reports last. Once its command has ended, it tells the state so, and waits for the other
// members. Their logs and outputs are then complete, and its own result can include them. That wait is
// the first of its uploads, so without a leader its worker stores its result as it does any task's.
//
// The package starts no goroutines.
package gang

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/rpc"
)

// holdFor is how long a server holds a call for members that still run. It is less than a try's timeout.
const holdFor = 3 * time.Second

var (
	statePace = poll.Pace{Min: time.Millisecond, Max: 100 * time.Millisecond}
	callPace  = poll.Pace{Min: time.Millisecond, Max: time.Second}

	errUnfinished = errors.New("other members have not ended")
)

var begin = attempt.DefineMethod("gang.begin", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (stopping bool, _ error) {
	result, err := h.Propose(ctx, "", fsm.CmdBeginGang, fsm.AttemptRef{Task: task.ID, Attempt: task.Attempt})
	if result.Code == fsm.CodeConflict {
		return true, nil
	}
	return false, err
})

// ending is how the command of member 0 has ended.
type ending struct {
	Failed    bool `cbor:"1,keyasint,omitempty"`
	Dismissed bool `cbor:"2,keyasint,omitempty"`
}

// isNews reports whether the state has yet to act on an ending.
func (e ending) isNews(task *attempt.Task, g fsm.GangState) bool {
	if task.State != fsm.Running || g.Decided {
		return false
	}
	if e.Failed {
		return !g.Stopping
	}
	return task.Shape.Gang.EndsWithFirst
}

// outcome is how far the other members have come.
type outcome struct {
	Unfinished int  `cbor:"1,keyasint,omitempty"`
	Failed     bool `cbor:"2,keyasint,omitempty"`
}

var end = attempt.DefineMethod("gang.end", func(ctx context.Context, h *feature.Host, task *attempt.Task, e ending) (outcome, error) {
	g, found := h.State.GangOf(task.ID)
	if !found {
		return outcome{}, rpc.Errorf(rpc.CodeForbidden, "task %s is not member 0 of a gang", task.ID)
	}
	if e.isNews(task, g) {
		if _, err := h.Propose(ctx, "", fsm.CmdEndGang, fsm.EndGang{Task: task.ID, Attempt: task.Attempt, Failed: e.Failed, Dismissed: e.Dismissed}); err != nil {
			return outcome{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, holdFor)
	defer cancel()
	_ = statePace.Until(ctx, func() error { // the last look is the response
		if g, _ = h.State.GangOf(task.ID); g.Unfinished > 0 {
			return errUnfinished
		}
		return nil
	})
	return outcome{Unfinished: g.Unfinished, Failed: g.Fault != nil}, nil
}).WhileStopping()

// Hook must be the last. Nothing may postpone an attempt that has begun, and member 0 must wait
// for the others before it stores anything.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	gang := a.Spec.Shape.Gang
	if gang.Size == 0 {
		return nil
	}
	if gang.Leads() {
		a.OnFinish(func(_ context.Context, exit *worker.Exit) {
			e := ending{Failed: exit.Reason != fsm.EndExit || exit.Code != 0, Dismissed: exit.Dismissed}
			part := worker.Part{Kind: PartKind, Spool: func(w io.Writer, _ *worker.Exit) error { return rpc.WriteFrame(w, e) }}
			a.Upload(part, func(ctx context.Context, exit *worker.Exit) { awaitOthers(ctx, a, e, exit) })
		})
	}
	spec, err := fsm.Marshal(a.Spec)
	if err != nil || !fsm.MustNotRepeat(&a.Spec.Shape, spec) {
		return err
	}
	stopping, err := begin.Call(ctx, a, struct{}{})
	if stopping {
		<-ctx.Done() // its dismissal is on the way
		return ctx.Err()
	}
	return err
}

// PartKind names the wait for the other members in the stored result of member 0. The part is its ending.
const PartKind = "gang"

// Resume is the attempt.Resumer of PartKind.
func Resume(ctx context.Context, a *attempt.Attempt, open func() (io.ReadCloser, error), exit *worker.Exit) {
	var e ending
	part, err := open()
	if err == nil {
		err = rpc.ReadFrame(part, &e)
		part.Close()
	}
	if err != nil {
		exit.Reason, exit.Message = fsm.EndLost, fmt.Sprint("the worker restarted, and cannot read the stored result of member 0: ", err)
		return
	}
	awaitOthers(ctx, a, e, exit)
}

// awaitOthers withholds the success of member 0 unless that of the gang is certain.
func awaitOthers(ctx context.Context, a *attempt.Attempt, e ending, exit *worker.Exit) {
	defer a.Show(func(s *attempt.Status) {
		s.Wait(client.WaitStopping, "", "the command of member 0 has ended, and it waits for the other members")
	})()
	keepsFor := a.KeepsFor()
	if othersGoOn := !e.Failed && !a.Spec.Shape.Gang.EndsWithFirst; othersGoOn {
		defer a.AwaitGang()()
	}
	var others outcome
	err := callPace.Until(ctx, func() (err error) {
		e.Failed = e.Failed || a.StopReason() != fsm.EndNone // as by its node's shutdown
		others, err = end.Call(ctx, a, e)
		if refusal, refused := errors.AsType[*rpc.Error](err); refused && refusal.Code == rpc.CodeForbidden {
			return poll.Final(err)
		}
		if err == nil && others.Unfinished > 0 {
			return errUnfinished
		}
		return err
	})
	a.KeepFor(keepsFor) // the wait is no failure to store
	switch {
	case exit.Reason != fsm.EndExit || exit.Code != 0:
	case err != nil:
		exit.Reason, exit.Message = fsm.EndLost, fmt.Sprint("member 0 could not wait for the other members: ", err)
	case others.Failed:
		exit.Code = 1 // the state replaces it by the end of the member that failed
	}
}
