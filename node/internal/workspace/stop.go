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
	// optional gives up if it is in use, or its processes cannot be kept. Service.mu guards
	// this and evicted, which a later ending may change.
	optional bool
	byNode   bool // nobody asked for it, so a request to a port undoes it
	evicted  bool // the node lacks memory or disk space

	// settle is how long sessions may take to finish before a checkpoint, besides ownSessions.
	settle      time.Duration
	ownSessions int

	inUse, hadProcesses bool // when it began
}

// settleTime lets the requests in progress finish before a move, and outlasts the idle
// connections of previews.
const settleTime = 4 * time.Second

// requestedEnding decides how a workspace ends when a server stops or relocates it.
// A failed save may stop it only where that leaves its files on disk, and in place.
func requestedEnding(relocate, onDisk bool) ending {
	if relocate {
		return ending{resume: true, settle: settleTime}
	}
	return ending{evenUnsaved: onDisk}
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
	first, err := in.beginEnding(&e)
	if err != nil {
		return err
	}
	if first.keepMemory && in.canKeepMemory() {
		if first != &e {
			return nil // an earlier stop is already saving the memory
		}
		in.awaitSessions(ctx, first)
		err := in.killWithMemory(first)
		if err == nil {
			return nil
		}
		if in.abandonEnding() {
			return err
		}
	}
	in.sandbox.Stop(sandbox.EndCancelled, e.grace)
	return nil
}

// beginEnding closes the workspace to new sessions, and returns the first of its endings.
func (in *instance) beginEnding(e *ending) (first *ending, err error) {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	unused := time.Since(in.usedAt)
	if e.ifIdle && (in.sessions > 0 || unused < in.Spec.IdleTimeout) || e.optional && in.sessions > 0 {
		return nil, errUsedAgain
	}
	if in.ending != nil {
		in.ending.optional = in.ending.optional && e.optional
		in.ending.evicted = in.ending.evicted || e.evicted
		return in.ending, nil
	}
	e.inUse = in.sessions > e.ownSessions || !e.optional && unused < monitorInterval
	e.hadProcesses = in.load.Processes > in.ownProcesses
	in.ending = e
	return e, nil
}

// abandonEnding opens the workspace again if its ending is still optional, and reports whether it did.
func (in *instance) abandonEnding() bool {
	in.saving.Lock()
	defer in.saving.Unlock()
	in.service.mu.Lock()
	optional := in.ending.optional && !in.shuttingDown && in.ctx.Err() == nil
	if optional {
		in.ending = nil
	}
	in.service.mu.Unlock()
	if optional {
		in.lastCheckpoint.remove()
		in.lastCheckpoint = nil
	}
	return optional
}

// awaitSessions keeps a checkpoint from cutting off the operations that are about to finish.
func (in *instance) awaitSessions(ctx context.Context, e *ending) {
	ctx, cancel := context.WithTimeout(ctx, e.settle)
	defer cancel()
	for tick := time.Tick(10 * time.Millisecond); ; {
		in.service.mu.Lock()
		settled := in.sessions <= e.ownSessions || in.hurried
		in.service.mu.Unlock()
		if settled {
			return
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// finish runs when the sandbox has ended, for whatever reason. It makes the final save.
func (in *instance) finish(ctx context.Context, exit *worker.Exit) {
	s := in.service
	s.mu.Lock()
	planned := in.ending
	in.ending = cmp.Or(planned, &ending{})
	in.ending.optional = false
	final := *in.ending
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
	in.reportDisruption(ctx, final, err)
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
