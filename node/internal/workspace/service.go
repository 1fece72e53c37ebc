package workspace

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/sandbox"
)

// Service knows the workspaces that run on this node.
type Service struct {
	// MemoryBytes is what the node offers to tasks. It sets that before it serves.
	MemoryBytes int64

	host     *feature.Host
	sessions *sessions.Service
	copies   *copystore.Store
	sending  *semaphore.Weighted // chunks of saves
	started  chan struct{}       // capacity 1: wakes the watch

	mu        sync.Mutex
	instances map[attempt.Ref]*instance
	watching  bool // the watch looks every watchInterval, or has been woken
}

// instance is a running attempt of a workspace.
type instance struct {
	*attempt.Attempt
	sandbox *sandbox.Sandbox
	service *Service
	life

	// Guarded by Service.mu.
	sessions int
	usedAt   time.Time
}

// Feature is built on every node.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{
		host: h, sessions: sessions.Feature.Of(h), instances: map[attempt.Ref]*instance{}, sending: semaphore.NewWeighted(chunksPerNode), started: make(chan struct{}, 1),
		copies: copystore.New(filepath.Join(h.DataDir, "workspaces"), h.Disk),
	}
	if err := s.copies.CleanUp(); err != nil {
		h.Log.Warn("could not clean up after the workspaces of an earlier process", "error", err)
	}
	s.serveCopies()
	h.Go(s.watch)
	if !h.WorkerOnly() {
		t := &tending{Service: s}
		h.Lead(t.duty())
		h.Go(t.wait)
	}
	return s, nil
})

// Hook gives a workspace its files, and saves them.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	if a.Host == nil || a.Spec.Workspace == "" {
		return nil
	}
	s := Feature.Of(a.Host)
	in := &instance{Attempt: a, service: s}
	a.OnStart(func(sb *sandbox.Sandbox) { s.add(in, sb) })
	a.Defer(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.instances, a.Ref())
	})
	s.sessions.Accept(a, in)
	return s.manage(ctx, in)
}

// add starts to watch a workspace whose sandbox has started.
func (s *Service) add(in *instance, sb *sandbox.Sandbox) {
	in.sandbox = sb
	in.load = sb.Load()
	in.ownProcesses = in.load.Processes
	in.observedAt = time.Now()
	in.usedAt = time.Now()
	if in.onDisk() {
		in.diskBytes = in.files.UsedBytes()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.instances[in.Ref()] = in
	if s.watching {
		return
	}
	s.watching = true
	select {
	case s.started <- struct{}{}:
	default:
	}
}

// Enter implements sessions.Workspace.
func (in *instance) Enter() (leave func(used bool), ok bool) {
	s := in.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if in.ending != nil {
		return nil, false
	}
	in.sessions++
	return func(used bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		in.sessions--
		if used {
			in.usedAt = time.Now()
		}
	}, true
}

// Control implements sessions.Workspace.
func (in *instance) Control(ctx context.Context, req sessions.Request) (message string, err error) {
	if req.Op == sessions.OpSave {
		return in.save(ctx, requested)
	}
	stop := req.Op == sessions.OpStop
	return "", in.end(ctx, ending{why: req.Path, resume: !stop, urgent: stop && in.onDisk(), grace: in.Spec.KillGrace})
}
