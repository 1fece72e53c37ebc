package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// idleAfter requests without news are enough for a follower to know its age.
	idleAfter = 4
	// idleParts of a heartbeat timeout may pass before an idle follower hears from
	// the leader again, by a heartbeat or by a request.
	idleParts = 8
	// idlePauses of those are the most between two requests. The age that the
	// follower reports is up to about three times that.
	idlePauses = 2
)

// idler slows replication to followers that are up to date.
//
// The library sends the commit index every CommitTimeout, changed or not. A
// longer timeout would delay every read after a write on a follower. Instead,
// the response to a request without news is held back until the log grows. To
// Raft that is network delay, so it cannot affect safety. Heartbeats are sent
// by another goroutine and are never held.
type idler struct {
	mu      sync.Mutex
	streaks map[raft.ServerID]int // consecutive requests without news
	grown   chan struct{}         // closed by wake; nil if nobody waits
	held    map[raft.ServerID]hold
}

// hold is a response that is being held back.
type hold struct {
	timer  *time.Timer
	latest time.Time
}

// begin returns a timer that fires after a pause without heartbeats to the peer.
func (i *idler) begin(peer raft.ServerID, pause time.Duration) (due <-chan time.Time, end func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.held == nil {
		i.held = map[raft.ServerID]hold{}
	}
	h := hold{time.NewTimer(pause), time.Now().Add(idlePauses * pause)}
	i.held[peer] = h
	return h.timer.C, func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		if h.timer.Stop(); i.held[peer] == h {
			delete(i.held, peer)
		}
	}
}

// postpone notes that a heartbeat has reached the peer.
func (i *idler) postpone(peer raft.ServerID, pause time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if h, ok := i.held[peer]; ok {
		h.timer.Reset(min(pause, time.Until(h.latest)))
	}
}

func (i *idler) wake() {
	i.mu.Lock()
	defer i.mu.Unlock()
	clear(i.streaks)
	if i.grown != nil {
		close(i.grown)
		i.grown = nil
	}
}

// count returns the channel to wait on if the peer is idle, and otherwise nil.
func (i *idler) count(peer raft.ServerID, current bool) <-chan struct{} {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !current {
		delete(i.streaks, peer)
		return nil
	}
	if i.streaks == nil {
		i.streaks = map[raft.ServerID]int{}
	}
	if i.streaks[peer]++; i.streaks[peer] < idleAfter {
		return nil
	}
	if i.grown == nil {
		i.grown = make(chan struct{})
	}
	return i.grown
}

// rest waits if the peer has the whole log and knows that it is committed.
func (l *link) rest(peer raft.ServerID, q *raft.AppendEntriesRequest, succeeded bool) {
	pause := l.timing.Heartbeat / idleParts
	if q.LeaderCommitIndex == 0 { // a heartbeat
		if succeeded {
			l.log.idle.postpone(peer, pause)
		}
		return
	}
	grown := l.log.idle.count(peer, succeeded && len(q.Entries) == 0 && q.LeaderCommitIndex == q.PrevLogEntry)
	if grown == nil {
		return
	}
	// Checked after count, so that no wake is missed.
	if last, err := l.log.LastIndex(); err != nil || last > q.PrevLogEntry || l.cutOff.Load() {
		return
	}
	due, end := l.log.idle.begin(peer, pause)
	defer end()
	select {
	case <-grown:
	case <-due:
	}
}
