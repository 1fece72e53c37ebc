package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// life is the part of an instance that only workspaces use.
type life struct {
	ctx    context.Context // ends with the sandbox
	chore  sync.WaitGroup
	files  *copystore.Copy // nil unless the workspace is durable
	format savefile.Format

	saving    sync.Mutex // so that an older save cannot replace a newer one; guards this group
	saved     string     // the digest of the last save, if the files descend from it
	omitted   string
	failed    bool // the last save
	reportUse bool // the state has yet to hear of a use since the rollback

	// Guarded by Service.mu.
	writers      int       // sessions that may change files
	used         bool      // there has been one
	awake        bool      // it may have processes besides its own
	unsavedSince time.Time // the first possible change that no save has begun to read
	savingSince  time.Time // unsavedSince when the current save began
	saveAfter    time.Time
	inChore      bool
	evicted      bool
	ending       *ending // closes it to new sessions
	ownProcesses int
	load         sandbox.Load
	observedAt   time.Time
	diskBytes    int64 // of its volume, when the node last had space for it
	unwritten    int64 // what its volume has yet to take from the node's disk
}

// ending is why the node ends a workspace's sandbox.
type ending struct {
	why    string
	resume bool // with another attempt
	idle   bool // give up if it is used meanwhile
	// urgent ends the processes first, and even if the files cannot be saved. Files
	// in memory are still saved first.
	urgent bool
	grace  time.Duration
}

// manage makes an attempt a workspace, which is saved whenever it stops.
func (s *Service) manage(ctx context.Context, in *instance) error {
	in.Sandbox.Idle = true
	if in.Spec.Durable {
		if err := s.open(ctx, in); err != nil {
			return err
		}
	}
	var cancel context.CancelFunc
	in.ctx, cancel = context.WithCancel(context.Background())
	in.Defer(cancel)
	in.OnFinish(func(ctx context.Context, exit *worker.Exit) {
		s.mu.Lock()
		end := in.ending
		in.ending = cmp.Or(end, &ending{})
		if in.awake {
			in.changed(time.Now())
		}
		s.mu.Unlock()
		cancel()
		in.chore.Wait()
		switch {
		case end != nil && end.resume:
			exit.Reason, exit.Signal, exit.Message = fsm.EndShutdown, "", end.why
		case end != nil:
			exit.Reason, exit.Code, exit.Signal, exit.Message = fsm.EndExit, 0, "", end.why
		case exit.Reason == fsm.EndSignal || exit.Reason == fsm.EndOutOfMemory:
			exit.Reason = fsm.EndLost // a command took the sandbox down, so start another
		}
		if in.onDisk() { // or the save could take the space that the files still need
			_ = in.files.Sync() // the save meets the same error
		}
		note, err := in.save(ctx, final)
		if err != nil {
			note = "the final save failed: " + err.Error()
		} else if in.onDisk() && note == "" {
			in.files.MarkSaved()
		}
		exit.Message = strings.Trim(exit.Message+"; "+note, "; ")
	})
	return nil
}

func (in *instance) onDisk() bool { return in.files != nil && in.files.OnDisk() }

// changed notes that the files may have changed. The caller holds Service.mu.
func (in *instance) changed(now time.Time) {
	in.unsavedSince, in.awake = cmp.Or(in.unsavedSince, now), true
}

// BeginWrite implements sessions.Workspace.
func (in *instance) BeginWrite() (done func()) {
	count := func(n int) {
		in.service.mu.Lock()
		defer in.service.mu.Unlock()
		in.writers, in.used = in.writers+n, true
		in.changed(time.Now())
	}
	count(1)
	return func() { count(-1) }
}

// busyShare is the share of one CPU from which background processes keep a workspace
// from being idle. A server that waits for requests stays below it.
const busyShare = 0.02

// busy reports whether processes have worked since the last look. The caller holds Service.mu.
func (in *instance) busy(load sandbox.Load, now time.Time) bool {
	return load.Processes > in.ownProcesses && (load.CPU-in.load.CPU).Seconds() > busyShare*max(now.Sub(in.observedAt), watchInterval).Seconds()
}

// observe looks at what the processes have done. A workspace without any costs nothing.
func (in *instance) observe(now time.Time) {
	s := in.service
	s.mu.Lock()
	awake, writing, usedAt := in.awake, in.writers > 0, in.usedAt
	s.mu.Unlock()
	if !awake {
		return
	}
	load := in.sandbox.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if load.Processes == 0 || now.Before(in.observedAt) {
		return // it has ended, or another look was later
	}
	if load.CPU > in.load.CPU {
		if in.changed(now); in.busy(load, now) {
			in.usedAt = now
		}
	}
	in.awake = load.Processes > in.ownProcesses || writing || in.writers > 0 || in.usedAt != usedAt
	in.load, in.observedAt = load, now
}

var errUsed = errors.New("the workspace is in use again")

// end saves a workspace and ends its sandbox. Unless the ending is urgent, a workspace
// that cannot be saved keeps running, so that a full quota loses no files.
func (in *instance) end(ctx context.Context, e ending) error {
	if !e.urgent || !in.onDisk() {
		omitted, err := in.save(ctx, automatic)
		if omitted != "" && in.files != nil && !in.onDisk() { // no copy would keep those files
			err = errors.New(omitted)
		}
		if err != nil && !e.urgent {
			return fmt.Errorf("the workspace keeps running, because it cannot be saved: %w", err)
		}
	}
	s := in.service
	s.mu.Lock()
	if e.idle && (in.sessions > 0 || time.Since(in.usedAt) < in.Spec.IdleTimeout) {
		s.mu.Unlock()
		return errUsed
	}
	in.ending = cmp.Or(in.ending, &e)
	s.mu.Unlock()
	in.sandbox.Stop(sandbox.EndCancelled, e.grace)
	return nil
}

// startChore runs f beside the workspace, unless it is ending. The caller holds Service.mu.
func (in *instance) startChore(f func(context.Context)) {
	if in.ending != nil {
		return
	}
	in.inChore = true
	in.chore.Go(func() {
		f(in.ctx)
		in.service.mu.Lock()
		defer in.service.mu.Unlock()
		in.inChore = false
	})
}

// workspaces returns the running workspaces. The caller holds mu.
func (s *Service) workspaces() []*instance { return slices.Collect(maps.Values(s.instances)) }

// Drain saves and ends this node's workspaces, so that they resume. It returns when
// they have ended, or after the grace unless files that are only in memory are
// still being saved.
func (s *Service) Drain(ctx context.Context, grace time.Duration) {
	deadline, told := time.Now().Add(grace), map[*instance]bool{}
	for tick := time.Tick(10 * time.Millisecond); ; {
		s.mu.Lock()
		running, volatile := s.workspaces(), false
		for _, in := range running {
			if volatile = volatile || !in.onDisk(); !told[in] {
				told[in] = true
				in.startChore(func(ctx context.Context) {
					_ = in.end(ctx, ending{why: "its node shut down", resume: true, urgent: true, grace: min(in.Spec.KillGrace, grace/2)}) // an urgent end cannot fail
				})
			}
		}
		s.mu.Unlock()
		if len(running) == 0 || time.Now().After(deadline) && (!volatile || s.host.LeaderID() == "") {
			return
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}
