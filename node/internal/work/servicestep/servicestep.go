// Package servicestep is a node's part in the steps that serve others: it reports when the
// attempt is ready, and fails one that ends by itself. Package fsm decides when a service starts
// and stops, and what its end means for its job.
//
// When a job is cancelled, its services run on until their users have stopped (cancel.go).
//
// Each attempt has two goroutines, which end with its sandbox at the latest.
package servicestep

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/work/sessions"
	"holdfast/sandbox"
)

const (
	// probeTimeout ends a check that hangs, as a client may while its server starts.
	probeTimeout = time.Minute
	// keptOutputBytes of a failed check's output are shown. They must fit in a result's message.
	keptOutputBytes = 200
)

// probePace is quick at first, because users wait for it.
var probePace = poll.Pace{Min: 20 * time.Millisecond, Max: time.Second}

var reportReady = attempt.DefineMethod("service_ready", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (struct{}, error) {
	_, err := h.Propose(ctx, "", fsm.CmdServiceReady, fsm.AttemptRef{Task: task.ID, Attempt: task.Attempt})
	return struct{}{}, err
})

// Hook belongs after sessions.Hook, through which it runs the check.
func Hook(_ context.Context, a *attempt.Attempt) error {
	if a.Spec.Shape.Service { // also the followers of a gang, which have no Readiness
		outlastUsers(a)
	}
	if a.Spec.Readiness == nil {
		return nil
	}
	s := &service{Attempt: a}
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	a.OnStart(func(sb sandbox.Instance) { watching.Go(func() { s.watch(ctx, sb) }) })
	a.OnExit(func(exit *worker.Exit) {
		cancel()
		s.judge(exit)
	})
	a.Defer(func() {
		cancel()
		watching.Wait()
	})
	return nil
}

type service struct {
	*attempt.Attempt
	unready atomic.Value // a string: what the latest check has found
	overdue atomic.Bool  // it was stopped because it did not become ready
}

func (s *service) watch(ctx context.Context, sb sandbox.Instance) {
	s.unready.Store("its first check has not ended")
	hide := s.Show(func(status *attempt.Status) {
		status.Wait(client.WaitService, "", fmt.Sprint("it is not ready: ", s.unready.Load()))
	})
	defer hide()
	err := probePace.Until(ctx, func() error {
		left := s.Spec.Readiness.Timeout - s.RunningFor()
		if left <= 0 {
			s.overdue.Store(true)
			sb.Stop(sandbox.EndTimeout, s.Spec.KillGrace)
			return poll.Final(context.DeadlineExceeded)
		}
		return s.probe(ctx, sb, left)
	})
	if err != nil {
		return
	}
	s.unready.Store("its node has yet to tell the servers")
	_ = probePace.Until(ctx, func() error { // it ends with the attempt
		_, err := reportReady.Call(ctx, s.Attempt, struct{}{})
		return err
	})
}

// probe checks once, and records what is missing. A check that the deadline cuts short says less than the one before.
func (s *service) probe(ctx context.Context, sb sandbox.Instance, left time.Duration) error {
	checking, cancel := context.WithTimeout(ctx, min(left, probeTimeout))
	defer cancel()
	err := s.check(checking, sb)
	switch {
	case err == nil:
	case checking.Err() == nil:
		s.unready.Store(err.Error())
	case left > probeTimeout:
		s.unready.Store(fmt.Sprintf("its check did not end within %v", probeTimeout))
	}
	return err
}

func (s *service) check(ctx context.Context, sb sandbox.Instance) error {
	for _, port := range s.Spec.Readiness.Ports {
		conn, err := sb.Dial(ctx, port)
		if err != nil {
			return fmt.Errorf("nothing listens on port %d", port)
		}
		_ = conn.Close() // nothing was written
	}
	if len(s.Spec.Readiness.Command) == 0 {
		return nil
	}
	return s.runCheck(ctx)
}

// runCheck runs the command as 'holdfast exec' does, which works on every runtime.
func (s *service) runCheck(ctx context.Context) error {
	task := &fsm.TaskView{ID: s.Key.Task, Attempt: s.Key.Attempt, Node: fsm.NodeID(s.Host.NodeID), Shape: &s.Spec.Shape}
	session, err := sessions.Feature.Of(s.Host).OpenKind(ctx, task, sessions.KindCommand)
	if err != nil {
		return fmt.Errorf("its ready command cannot start: %w", err)
	}
	defer session.Close()
	var output []byte
	keepEnd := func(out client.ExecOutput) error {
		output = append(append(output, out.Stdout...), out.Stderr...)
		output = output[max(0, len(output)-keptOutputBytes):]
		return nil
	}
	result, err := session.Run(ctx, sessions.Request{Op: sessions.OpExec, Command: s.Spec.Readiness.Command}, sessions.Streams{Output: keepEnd})
	if err != nil {
		return fmt.Errorf("its ready command was cut off: %w", err)
	}
	if result.Reason == string(sandbox.EndExit) && result.ExitCode == 0 {
		return nil
	}
	said := cmp.Or(strings.TrimSpace(string(output)), result.Message)
	return fmt.Errorf("its ready command exits with %d and says %.*q", result.ExitCode, keptOutputBytes, said)
}

// judge runs before anything is published, so that a service which has ended early publishes nothing.
func (s *service) judge(exit *worker.Exit) {
	switch {
	case s.overdue.Load():
		exit.Reason, exit.Code = fsm.EndTimeout, 0
		exit.Message = fmt.Sprintf("it was not ready within its ready_timeout of %v: %s", s.Spec.Readiness.Timeout, s.unready.Load())
	case exit.Reason == fsm.EndExit && exit.Code == 0 && !exit.Dismissed:
		exit.Code, exit.Message = fsm.ExitUnpublished, fsm.ServiceEndedEarly
	}
}
