package workspace

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/node/internal/share"
	"holdfast/node/scheduler"
)

// This file keeps a node from running short of memory. Before that it puts idle workspaces to
// sleep, which costs them nothing, and holds back starts until there is space.

const (
	sleepReason = "put to sleep to free its node's memory"

	// startShare is the part of the available memory up to which a start need not wait. It is
	// above scheduler.FullShare, so that most starts find the space already made.
	startShare = 0.9
	// A workspace must have been idle this long to sleep: briefly, if a start waits for its memory.
	// It takes a second to notice that its processes have begun to work.
	idleBeforeSleep = 5 * time.Second
	idleBeforeYield = 2 * time.Second
	// A start waits this long for a workspace to become idle, or for one to finish stopping.
	// It then goes ahead, and the namespace that holds most gives way: see overMemory.
	idleWait     = 5 * time.Second
	stoppingWait = 30 * time.Second
	startRecheck = 50 * time.Millisecond

	// guestBytes is what gVisor itself takes for a small sandbox.
	guestBytes = 32 << 20
)

func partOf(bytes int64, share float64) int64 { return int64(float64(bytes) * share) }

// leaving reports whether the workspace's memory is about to be freed. The caller holds Service.mu.
func (in *instance) leaving() bool { return in.sleeping || in.evicted || in.ending != nil }

// sleepableFor returns for how long the workspace has been idle, or 0 unless it could be put to
// sleep now. The caller holds Service.mu.
func (in *instance) sleepableFor(now time.Time) time.Duration {
	if !in.canKeepMemory() || in.leaving() || in.sessions > 0 || now.Before(in.sleepAfter) {
		return 0
	}
	return max(0, now.Sub(in.usedAt))
}

// toSleep returns the workspaces that have been idle for a time and should sleep, so that the
// others fit into some bytes. The caller holds Service.mu.
func toSleep(running []*instance, bytes int64, idle time.Duration, now time.Time) []*instance {
	staying := slices.DeleteFunc(slices.Clone(running), func(in *instance) bool { return !in.Spec.Durable || in.leaving() })
	return chooseVictims(staying, bytes, func(in *instance) bool { return in.sleepableFor(now) >= idle })
}

// sleepEnding leaves a workspace running unless its processes can be kept.
func sleepEnding(why string, resume bool) ending {
	return ending{why: why, resume: resume, keepMemory: true, byNode: true, optional: true}
}

// sleep begins an ending from sleepEnding. The caller holds Service.mu.
func (in *instance) sleep(e ending) {
	in.sleeping = true
	in.runInBackground(func(ctx context.Context) {
		err := in.end(ctx, e)
		if err == nil {
			return
		}
		failed := !errors.Is(err, errUsedAgain) && ctx.Err() == nil
		if failed {
			in.service.host.Log.Warn("a workspace was not put to sleep", "task", in.Key.Task, "error", err)
		}
		in.service.mu.Lock()
		defer in.service.mu.Unlock()
		in.sleeping = false
		if failed {
			in.sleepAfter = time.Now().Add(idleRetry)
		}
	})
}

// sleepEarly runs at each look. The caller holds mu.
func sleepEarly(running []*instance, available int64, now time.Time) {
	for _, in := range toSleep(running, partOf(available, scheduler.FullShare), idleBeforeSleep, now) {
		in.sleep(sleepEnding(sleepReason, false))
	}
}

// memoryQueue is a node's workspaces, for the decision about the next start.
type memoryQueue struct {
	running, starting []*instance
	available         int64
	admittedAt        time.Time // of the last start
}

// next returns the waiting start of the namespace that holds least, and of those the oldest.
func (q memoryQueue) next() *instance {
	held := share.Holdings{}
	for _, in := range q.running {
		held[in.namespace()] += in.load.MemoryBytes()
	}
	waiting := slices.DeleteFunc(slices.Clone(q.starting), func(in *instance) bool { return in.waitingSince.IsZero() })
	return slices.MinFunc(waiting, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(held[a.namespace()], held[b.namespace()]), a.waitingSince.Compare(b.waitingSince))
	})
}

// promised returns the memory of the starts that have been admitted.
func (q memoryQueue) promised() (bytes int64) {
	for _, in := range q.starting {
		if in.admitted {
			bytes += in.expectedBytes
		}
	}
	return bytes
}

// decide says whether a waiting start may go ahead, and which workspaces should sleep for it.
func (q memoryQueue) decide(in *instance, now time.Time) (admit bool, sleepers []*instance) {
	incoming := q.promised() + in.expectedBytes
	needed := incoming
	stopping := false
	mayFree := q.promised() > 0
	for _, other := range q.running {
		if other.Spec.Durable {
			needed += other.load.MemoryBytes()
			stopping = stopping || other.leaving() && other.load.MemoryBytes() > 0
			mayFree = mayFree || other.canKeepMemory()
		}
	}
	comfortable := partOf(q.available, startShare)
	if needed <= comfortable {
		return true, nil
	}
	sleepers = toSleep(q.running, comfortable-incoming, idleBeforeYield, now)
	waited := min(now.Sub(in.waitingSince), now.Sub(q.admittedAt))
	if stopping || len(sleepers) > 0 {
		return waited >= stoppingWait, sleepers
	}
	return needed <= q.available || !mayFree || waited >= idleWait, nil
}

// awaitMemory holds back a start until the node has the memory that it is expected to take.
func (s *Service) awaitMemory(ctx context.Context, in *instance) error {
	s.mu.Lock()
	in.waitingSince = time.Now()
	s.mu.Unlock()
	for tick := time.Tick(startRecheck); ; {
		admitted, err := s.tryStart(in)
		if admitted || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Service) tryStart(in *instance) (admitted bool, err error) {
	available, used := s.availableMemory(), s.host.SandboxMemory()
	s.mu.Lock()
	q := s.memoryQueue(available)
	first := q.next() == in
	admitted = used+q.promised()+in.expectedBytes <= partOf(available, startShare)
	s.mu.Unlock()
	now := time.Now()
	if first && !admitted {
		for _, other := range q.running {
			other.observe(now)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	q = s.memoryQueue(available)
	if first || admitted {
		var sleepers []*instance
		admitted, sleepers = q.decide(in, now)
		for _, other := range sleepers {
			other.sleep(sleepEnding(sleepReason, false))
		}
	}
	if admitted {
		in.waitingSince = time.Time{}
		in.admitted = true
		s.admittedAt = now
	} else if s.draining {
		return false, errShuttingDown
	}
	return admitted, nil
}

// memoryQueue requires mu.
func (s *Service) memoryQueue(available int64) memoryQueue {
	return memoryQueue{
		running: slices.Collect(maps.Values(s.instances)), starting: slices.Collect(maps.Keys(s.starting)),
		available: available, admittedAt: s.admittedAt,
	}
}

// expect notes how much memory a start will take.
func (s *Service) expect(in *instance, o origin) {
	if !KeepsMemory(in.Spec) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	in.expectedBytes = guestBytes + o.MemoryBytes
}
