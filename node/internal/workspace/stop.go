package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/fsm"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// This file ends a workspace's sandbox on the node that runs it.

// ending is why and how the node ends a workspace's sandbox.
type ending struct {
	why    string
	grace  time.Duration
	resume bool // with another attempt
	ifIdle bool // give up if it is used meanwhile
	// evenUnsaved ends it although its files cannot be saved. Files on disk are then
	// saved only afterwards, and stay on the node if that fails.
	evenUnsaved bool
	keepMemory  bool // where the runtime can
}

// requestedEnding decides how a workspace ends when a server stops or relocates it.
// A failed save may stop it only where that leaves its files on disk, and in place.
func requestedEnding(relocate, onDisk bool) ending {
	return ending{resume: relocate, evenUnsaved: onDisk && !relocate}
}

var errUsedAgain = errors.New("the workspace is in use again")

// end saves a workspace and ends its sandbox. Unless the ending says otherwise, one
// that cannot be saved keeps running, so that a full quota loses no files.
func (in *instance) end(ctx context.Context, e ending) error {
	if !e.evenUnsaved || !in.onDisk() {
		omitted, err := in.save(ctx, saveAutomatic)
		if omitted.Message != "" && in.files != nil && (e.resume || !in.onDisk()) { // it would start again without those files
			err = errors.New(omitted.Message)
		}
		if err != nil && !e.evenUnsaved {
			return fmt.Errorf("the workspace keeps running, because it cannot be saved: %w", err)
		}
	}
	s := in.service
	s.mu.Lock()
	if e.ifIdle && (in.sessions > 0 || time.Since(in.usedAt) < in.Spec.IdleTimeout) {
		s.mu.Unlock()
		return errUsedAgain
	}
	in.ending = cmp.Or(in.ending, &e)
	first := in.ending
	s.mu.Unlock()
	if first.keepMemory && in.canKeepMemory() {
		if first != &e {
			return nil // an earlier stop is already saving the memory
		}
		saved := in.killWithMemory()
		if saved {
			return nil
		}
	}
	in.sandbox.Stop(sandbox.EndCancelled, e.grace)
	return nil
}

// finish runs when the sandbox has ended, for whatever reason. It makes the final save.
func (in *instance) finish(ctx context.Context, exit *worker.Exit) {
	s := in.service
	s.mu.Lock()
	planned := in.ending
	in.ending = cmp.Or(planned, &ending{})
	if in.awake {
		in.markChanged(time.Now())
	}
	s.mu.Unlock()
	in.cancel()
	in.background.Wait()
	if planned == nil && endedByItself(exit) && in.canKeepMemory() {
		in.saving.Lock()
		in.crash = exit.Message
		in.saving.Unlock()
	}
	describeExit(exit, planned)

	if in.onDisk() { // or the save could take the space that the files still need
		_ = in.files.Sync() // the save meets the same error
	}
	omitted, err := in.save(ctx, saveFinal)
	in.dropCheckpoint()
	switch {
	case err != nil:
		exit.Message = JoinNotices(exit.Message, "the final save failed: "+err.Error())
	case omitted.Message != "":
		exit.Message = JoinNotices(exit.Message, omitted.Message)
	case in.onDisk():
		in.files.MarkSaved()
	}
}

func endedByItself(exit *worker.Exit) bool {
	return exit.Reason == fsm.EndSignal || exit.Reason == fsm.EndOutOfMemory
}

// describeExit turns the end of a sandbox into the result of its attempt, which decides
// whether there is another. planned is nil if the node did not end the sandbox.
func describeExit(exit *worker.Exit, planned *ending) {
	if planned == nil {
		if endedByItself(exit) {
			exit.Reason = fsm.EndLost // a command took the sandbox down, so start another
		}
		return
	}
	exit.Signal = ""
	exit.Message = planned.why
	if planned.resume {
		exit.Reason = fsm.EndShutdown
		return
	}
	exit.Reason = fsm.EndExit
	exit.Code = 0
}
