package workspace

import (
	"context"
	"errors"
	"time"

	"holdfast/fsm"
)

// This file ends the workspaces of a node that shuts down.

const (
	// MaxDrainExtension is how much longer than its grace Drain may take to store memory, unless it is given more.
	MaxDrainExtension = 10 * time.Minute
	// drainStall is how long Drain waits for the next sign of progress.
	drainStall = 20 * time.Second
	// inMemoryWait is how much longer than its grace Drain waits for files that are only in memory.
	inMemoryWait = 10 * time.Second
)

var (
	errShuttingDown   = errors.New("the node is shutting down")
	errMemoryNotSaved = errors.New("its node shut down before its memory was stored")
)

// KeepsMemory reports whether a task is a workspace whose processes can be saved. At a
// shutdown only Drain may end such a task, because it may have to wait for its turn.
func KeepsMemory(spec *fsm.Spec) bool { return spec.Durable && spec.Runtime == fsm.RuntimeGVisor }

// drainStatus is one look at a node's workspaces.
type drainStatus struct {
	workspaces    int   // that are starting or running
	keepingMemory bool  // one of them can save its processes
	inMemory      bool  // one has its files only in memory, and a leader could take them
	storing       bool  // a final save moves or awaits its turn, and fails by itself if it stalls
	progress      int64 // changes while images are written, stored or fetched
}

// drainClock decides how long a shutdown waits.
type drainClock struct {
	grace      time.Duration
	extension  time.Duration
	began      time.Time
	deadline   time.Time
	last       drainStatus
	progressAt time.Time
	gaveUp     bool
}

func newDrainClock(now time.Time, grace, extension time.Duration) *drainClock {
	return &drainClock{grace: grace, extension: max(extension, MaxDrainExtension), began: now, deadline: now.Add(grace), progressAt: now}
}

// observe says whether to give up the memory that is not stored yet, and whether the drain
// is over. Half of the grace always remains in between, for the files.
func (c *drainClock) observe(now time.Time, status drainStatus) (giveUp, over bool) {
	if status.storing || status.progress != c.last.progress || status.workspaces != c.last.workspaces {
		c.progressAt = now
	}
	c.last = status
	if status.keepingMemory && !c.gaveUp {
		if forFiles := now.Add(c.grace / 2); forFiles.After(c.deadline) {
			c.deadline = forFiles
		}
		stalled := now.Sub(c.progressAt) >= drainStall
		tooLong := c.deadline.Sub(c.began) >= c.grace+c.extension
		c.gaveUp = stalled || tooLong
	}
	deadline := c.deadline
	if status.inMemory {
		deadline = deadline.Add(inMemoryWait)
	}
	return c.gaveUp, status.workspaces == 0 || now.After(deadline)
}

// Drain saves and ends this node's workspaces, so that they resume. One that is starting
// may finish that first. Drain returns when all have ended, or after the grace. It takes
// longer for as long as the saving of memory makes progress, up to the extension.
func (s *Service) Drain(ctx context.Context, grace, extension time.Duration) {
	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
	s.spares.DropAll() // their memory may be needed for the saves
	clock := newDrainClock(time.Now(), grace, extension)
	for tick := time.Tick(10 * time.Millisecond); ; {
		s.shutDownAll(grace / 2)
		giveUp, over := clock.observe(time.Now(), s.drainStatus())
		if over {
			s.giveUpMemory(errMemoryNotSaved) // a final save that is under way may finish, but is not repeated
			return
		}
		if giveUp {
			s.giveUpMemory(errMemoryNotSaved)
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) shutDownAll(maxGrace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range s.instances {
		if in.shutsDownAsTask() {
			continue
		}
		in.step(shutdownEnding(min(in.Spec.KillGrace, maxGrace), time.Now()))
	}
}

func (s *Service) drainStatus() drainStatus {
	status := drainStatus{progress: s.copies.Transfers.Load() + s.memoryDirs.written()}
	hasLeader := s.host.LeaderID() != ""
	status.storing = hasLeader && s.storing.Load() > 0
	s.mu.Lock()
	defer s.mu.Unlock()
	status.workspaces = len(s.starting) + len(s.instances)
	for in := range s.starting {
		status.keepingMemory = status.keepingMemory || KeepsMemory(in.Spec)
	}
	for _, in := range s.instances {
		status.keepingMemory = status.keepingMemory || KeepsMemory(in.Spec)
		status.inMemory = status.inMemory || !in.onDisk() && hasLeader
	}
	return status
}

// untilMemoryIsGivenUp returns a context that also ends when a shutdown can wait no longer.
func (s *Service) untilMemoryIsGivenUp(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(s.keepingMemory, func() { cancel(context.Cause(s.keepingMemory)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
