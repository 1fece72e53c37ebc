package workspace

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	watchInterval = time.Second
	// layerLife is how long a base layer that no copy uses waits for another fork.
	layerLife = time.Hour

	// The less space the node's disk has, the more often guardDisk looks.
	maxWriteRate     = 4 << 30 // bytes a second
	minGuardInterval = 20 * time.Millisecond
	minGrowthBytes   = 1 << 20
)

// watch saves workspaces, and stops those that are idle or that the node cannot afford.
func (s *Service) watch(ctx context.Context) {
	var looked time.Time // zero while there are no workspaces
	for tidied := time.Now(); ; {
		wait := s.guardDisk()
		if now := time.Now(); now.Sub(looked) < watchInterval {
			wait = min(wait, watchInterval-now.Sub(looked))
		} else if looked = now; !s.look(now) {
			wait, looked = layerLife, time.Time{}
			s.host.Disk.SetUnwritten(0)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.started:
		case <-time.After(wait):
		}
		if time.Since(tidied) >= layerLife {
			tidied = time.Now()
			s.copies.ExpireLayers(layerLife)
		}
	}
}

// look reports whether there are workspaces.
func (s *Service) look(now time.Time) bool {
	s.mu.Lock()
	running := s.workspaces()
	s.mu.Unlock()
	for _, in := range running {
		in.observe(now)
	}
	available := s.MemoryBytes - s.sessions.ReservedMemory()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range overMemory(running, available) {
		in.evict("stopped to free its node's memory", time.Second)
	}
	for _, in := range running {
		switch {
		case in.inChore || now.Before(in.saveAfter) && !in.unsavedSince.IsZero():
		case in.sessions == 0 && now.Sub(in.usedAt) >= in.Spec.IdleTimeout:
			in.startChore(func(ctx context.Context) {
				if err := in.end(ctx, ending{why: fmt.Sprintf("idle for %s", in.Spec.IdleTimeout), idle: true, grace: in.Spec.KillGrace}); err != nil && err != errUsed {
					s.host.Log.Warn("an idle workspace was not stopped", "task", in.Key.Task, "error", err)
					s.mu.Lock()
					defer s.mu.Unlock()
					in.usedAt = time.Now().Add(time.Minute - in.Spec.IdleTimeout)
				}
			})
		case in.files != nil && !in.unsavedSince.IsZero() && now.Sub(in.unsavedSince) >= saveDelay:
			in.startChore(func(ctx context.Context) { _, _ = in.save(ctx, automatic) }) // it reports its own failure
		}
	}
	s.watching = len(s.workspaces()) > 0
	return s.watching
}

// evict ends a workspace now. It is saved afterwards. The caller holds Service.mu.
func (in *instance) evict(why string, grace time.Duration) {
	if !in.evicted {
		in.evicted = true
		in.startChore(func(ctx context.Context) {
			_ = in.end(ctx, ending{why: why, urgent: in.onDisk(), grace: grace})
			in.retryEviction()
		})
	}
}

// retryEviction lets a workspace whose files could not be saved from memory be chosen again later.
func (in *instance) retryEviction() {
	in.service.mu.Lock()
	defer in.service.mu.Unlock()
	if in.ending == nil {
		in.evicted, in.usedAt = false, time.Now()
	}
}

// overMemory returns the workspaces to stop, so that the others fit into the memory
// that tasks have not reserved. The caller holds mu.
func overMemory(running []*instance, available int64) (victims []*instance) {
	excess := -available
	for _, in := range running {
		if in.Spec.Durable && !in.evicted && in.ending == nil {
			excess += in.load.ResidentBytes
		}
	}
	if excess <= 0 {
		return nil
	}
	// Stopping one that holds next to nothing would not help.
	victims = slices.DeleteFunc(slices.Clone(running), func(in *instance) bool {
		return !in.Spec.Durable || in.evicted || in.ending != nil || in.load.ResidentBytes < excess/int64(max(100, 2*len(running)))
	})
	slices.SortFunc(victims, func(a, b *instance) int {
		return cmp.Or(cmp.Compare(min(a.sessions, 1), min(b.sessions, 1)), a.usedAt.Compare(b.usedAt))
	})
	for i, in := range victims {
		if excess -= in.load.ResidentBytes; excess <= 0 {
			return victims[:i+1]
		}
	}
	return victims
}

// guardDisk stops the workspace that grows fastest before the node's disk fills up:
// volumes take space only as they are written. It returns how soon that could happen.
func (s *Service) guardDisk() time.Duration {
	s.mu.Lock()
	running := s.workspaces()
	s.mu.Unlock()
	fastest, spare, err := s.overDisk(running)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		fastest.evict("stopped because "+err.Error(), 0)
	}
	return max(time.Duration(min(max(spare, 0), maxWriteRate))*time.Second/maxWriteRate, minGuardInterval)
}

// overDisk returns an error if the workspace that has grown most must stop.
func (s *Service) overDisk(running []*instance) (fastest *instance, spare int64, err error) {
	var most, total, unwritten int64
	s.mu.Lock()
	for _, in := range running {
		if !in.onDisk() || in.ending != nil || !in.awake && in.unwritten < minGrowthBytes { // an ending one's volume may be closed
			continue
		}
		used := in.files.UsedBytes()
		in.unwritten = max(0, used-in.files.AllocatedBytes())
		unwritten += in.unwritten
		growth := used - in.diskBytes
		if growth < minGrowthBytes { // it must stay possible to delete files
			in.diskBytes = min(in.diskBytes, used)
		} else if in.diskBytes, total = used, total+growth; growth > most {
			fastest, most = in, growth
		}
	}
	s.mu.Unlock()
	if spare = s.host.Disk.SetUnwritten(unwritten); fastest != nil {
		err = s.host.Disk.EnsureMargin(total) // as much may come before the next look
	}
	return fastest, spare, err
}
