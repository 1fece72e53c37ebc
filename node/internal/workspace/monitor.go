package workspace

import (
	"context"
	"fmt"
	"time"
)

const (
	monitorInterval = time.Second
	// layerLife is how long a base layer that no copy uses waits for another fork.
	layerLife = time.Hour
	// idleRetry is the pause after an idle workspace could not be saved and stopped.
	idleRetry = time.Minute
)

// monitor saves this node's workspaces, and stops those that are idle or that the node
// cannot afford.
func (s *Service) monitor(ctx context.Context) {
	var lookedAt time.Time // zero while there are no workspaces
	tidiedAt := time.Now()
	for {
		now := time.Now()
		wait := min(s.guardMemory(now), s.guardDisk())
		switch {
		case now.Sub(lookedAt) < monitorInterval:
			wait = min(wait, monitorInterval-now.Sub(lookedAt))
		case s.look(now):
			lookedAt = now
		default:
			lookedAt = time.Time{}
			wait = layerLife
			s.host.Disk.SetUnwritten(0)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(wait):
		}
		if time.Since(tidiedAt) >= layerLife {
			tidiedAt = time.Now()
			s.copies.ExpireLayers(layerLife)
		}
	}
}

// look starts what is due, and reports whether there are workspaces.
func (s *Service) look(now time.Time) bool {
	running := s.running()
	for _, in := range running {
		in.observe(now)
	}
	available := s.availableMemory()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range overMemory(running, available) {
		in.evict(memoryReason, time.Second)
	}
	sleepEarly(running, available, now)
	for _, in := range running {
		unsaved := !in.unsavedSince.IsZero()
		switch {
		case in.inBackground || unsaved && now.Before(in.saveAfter):
		case in.sessions == 0 && now.Sub(in.usedAt) >= in.Spec.IdleTimeout:
			in.runInBackground(in.stopIdle)
		case in.files != nil && unsaved && now.Sub(in.unsavedSince) >= saveDelay:
			in.runInBackground(func(ctx context.Context) { _, _ = in.save(ctx, saveAutomatic) }) // it reports its own failure
		}
	}
	s.monitoring = len(s.instances) > 0
	return s.monitoring
}

func (in *instance) stopIdle(ctx context.Context) {
	err := in.end(ctx, ending{why: fmt.Sprintf("idle for %s", in.Spec.IdleTimeout), grace: in.Spec.KillGrace, ifIdle: true, keepMemory: true, byNode: true})
	if err == nil || err == errUsedAgain {
		return
	}
	s := in.service
	s.host.Log.Warn("an idle workspace was not stopped", "task", in.Key.Task, "error", err)
	s.mu.Lock()
	defer s.mu.Unlock()
	in.usedAt = time.Now().Add(idleRetry - in.Spec.IdleTimeout)
}
