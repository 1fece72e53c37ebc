package workspace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/node/internal/work/workspace/lifecycle"
	"holdfast/sandbox"
)

// This file performs the effects of package lifecycle on a real sandbox.

const (
	// waitRecheck is short, because an agent may leave little time between two calls.
	waitRecheck = 10 * time.Millisecond
	// An ending that the node chose is not tried again at once after it has failed, or found
	// the workspace in use.
	failedRetry = time.Minute
	inUseRetry  = 2 * time.Second
)

// step is the only place where in.life changes. It reports whether the event was accepted.
// The caller holds Service.mu.
func (in *instance) step(event lifecycle.Event) bool {
	before := in.life
	life, effects := lifecycle.Step(before, event)
	in.life = life
	if life.Closed() && !before.Closed() {
		in.interrupted = in.interruption(time.Now())
	}
	for _, effect := range effects {
		switch effect {
		case lifecycle.Reject, lifecycle.SaveFinal: // the caller's business; see finish
		case lifecycle.Confirm:
			in.respond(nil)
		case lifecycle.GiveUp:
			in.delayNextEnding(before.Ending.Cause, life.Failure)
			in.respond(life.Failure)
		case lifecycle.Stop:
			in.sandbox.Stop(sandbox.EndCancelled, life.Ending.Grace)
		case lifecycle.Kill:
			in.sandbox.Kill(sandbox.EndCancelled)
		default:
			in.background.Go(func() { in.send(in.perform(effect, life)) })
		}
	}
	return !slices.Contains(effects, lifecycle.Reject)
}

// send is step for a caller that does not hold Service.mu. It returns the new state.
func (in *instance) send(event lifecycle.Event) lifecycle.Life {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.step(event)
	return in.life
}

// perform does an effect that takes time.
func (in *instance) perform(effect lifecycle.Effect, life lifecycle.Life) lifecycle.Done {
	done := lifecycle.Done{Round: life.Round}
	began := time.Now()
	switch effect {
	case lifecycle.SaveFiles:
		if !life.KeepsMemory() {
			in.noteResults(in.ctx)
		}
		done.Err = in.saveBeforeEnding(life.Ending.Cause)
	case lifecycle.AwaitCalls:
		in.await(life, func() bool {
			done.InCall = in.inCallSince(time.Now())
			return !done.InCall || time.Now().After(in.life.Ending.CallsUntil)
		})
	case lifecycle.AwaitSessions:
		in.await(life, func() bool { return in.settled() || time.Since(began) >= in.life.Ending.Settle })
	case lifecycle.Checkpoint:
		done.InCall, done.Err = in.writeLastCheckpoint()
		done.Late = time.Now().After(life.Ending.CallsUntil)
	case lifecycle.StoreMemory:
		done.Err = in.storeLastCheckpoint()
	case lifecycle.Resume:
		in.discardLastCheckpoint()
	}
	return done
}

// await returns when a condition holds, or the workspace has left a state. It tests the
// condition under Service.mu.
func (in *instance) await(life lifecycle.Life, condition func() bool) {
	for tick := time.Tick(waitRecheck); ; <-tick {
		in.service.mu.Lock()
		over := in.life.Round != life.Round || condition()
		in.service.mu.Unlock()
		if over {
			return
		}
	}
}

func (in *instance) saveBeforeEnding(cause lifecycle.Cause) error {
	omitted, err := in.save(in.ctx, saveAutomatic)
	startsFromSave := in.files != nil && (cause.Continues() || !in.onDisk())
	if omitted.Message != "" && startsFromSave {
		err = errors.New(omitted.Message)
	}
	if err != nil {
		return fmt.Errorf("the workspace keeps running, because it cannot be saved: %w", err)
	}
	in.observe(time.Now()) // requests have gone on during the save
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if cause == lifecycle.Sleep && in.life.Ending.FilesOnly && (in.hasProcesses() || in.hasLeftovers()) {
		return lifecycle.ErrInUse
	}
	commandEnded := in.Spec.OneCommand && in.life.Ending.FilesOnly                               // it does not wait for the idle timeout
	if cause == lifecycle.Idle && !commandEnded && time.Since(in.usedAt) < in.Spec.IdleTimeout { // the save has found changes
		return lifecycle.ErrInUse
	}
	return nil
}

// end asks for an ending on behalf of a session, and waits until it is certain or has failed.
func (in *instance) end(ctx context.Context, e lifecycle.End) error {
	response := make(chan error, 1)
	in.service.mu.Lock()
	in.requests = append(in.requests, response)
	in.step(e)
	in.service.mu.Unlock()
	select {
	case err := <-response:
		return err
	case <-ctx.Done():
	}
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	in.requests = slices.DeleteFunc(in.requests, func(r chan error) bool { return r == response })
	return ctx.Err()
}

// respond requires Service.mu.
func (in *instance) respond(err error) {
	for _, response := range in.requests {
		response <- err
	}
	in.requests = nil
}

// otherSessions counts those that do not wait for the ending. The caller holds Service.mu.
func (in *instance) otherSessions() int { return in.life.Sessions - len(in.requests) }

// settled reports whether no session is worth waiting for. The caller holds Service.mu.
func (in *instance) settled() bool {
	if in.life.Ending.Turn {
		return !in.sleepCutsSessions()
	}
	return in.otherSessions() <= 0
}

// delayNextEnding follows an ending that was given up. The caller holds Service.mu.
func (in *instance) delayNextEnding(cause lifecycle.Cause, failure error) {
	now := time.Now()
	log := in.service.host.Log
	switch {
	case errors.Is(failure, lifecycle.ErrInUse):
		in.sleepAfter = now.Add(inUseRetry)
	case cause.Optional():
		log.Warn("a workspace was not put to sleep", "task", in.Key.Task, "error", failure)
		in.sleepAfter = now.Add(failedRetry)
	case cause == lifecycle.Idle:
		log.Warn("an idle workspace was not stopped", "task", in.Key.Task, "error", failure)
		in.usedAt = now.Add(failedRetry - in.Spec.IdleTimeout)
	case cause == lifecycle.Eviction:
		in.usedAt = now // so that another is chosen
		in.sleepAfter = now.Add(failedRetry)
	}
}
