package e2b

import (
	"context"
	"sync"
	"time"
)

const (
	// syncTimeout ends before lookupTimeout. Events that come later are left to the next poll.
	syncTimeout = 3 * time.Second
	// firstSyncTimeout is what each poll waits for a node or an agent that is too old to sync.
	firstSyncTimeout = 200 * time.Millisecond
)

// watchSync lets a poll wait for the events of all changes that came before it. The sandbox
// responds to each request with sessions.WatchSynced, in order, behind those events.
type watchSync struct {
	requests chan chan struct{}
	began    chan struct{} // closed by the response that a watch begins with
	ended    chan struct{} // closed with the watch

	mu      sync.Mutex
	pending []chan struct{} // bounded by the session's window for input
}

func newWatchSync() *watchSync {
	began := make(chan struct{})
	return &watchSync{requests: make(chan chan struct{}), began: began, ended: make(chan struct{}), pending: []chan struct{}{began}}
}

// awaitRequest implements sessions.Options.AwaitSync.
func (s *watchSync) awaitRequest(ctx context.Context) error {
	select {
	case done := <-s.requests:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pending = append(s.pending, done)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reached completes the oldest request.
func (s *watchSync) reached() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) > 0 {
		close(s.pending[0])
		s.pending = s.pending[1:]
	}
}

// wait returns once the events of earlier changes have been collected, or cannot be in time.
func (s *watchSync) wait() {
	select {
	case <-s.began:
	case <-s.ended:
		return
	case <-time.After(firstSyncTimeout):
		return
	}
	done := make(chan struct{})
	for requests, giveUp := s.requests, time.After(syncTimeout); ; {
		select {
		case requests <- done:
			requests = nil
		case <-done:
			return
		case <-s.ended:
			return
		case <-giveUp:
			return
		}
	}
}
