package consensus

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// A leader whose disk stalls.
//
// Heartbeats need no disk, so such a leader would stay leader and commit nothing. Raft's
// main goroutine may be inside the write, where it can neither step down nor transfer.
// The leader therefore resigns from outside: it sends nothing more in its term, and asks
// another voter to start an election. To Raft that is a partition, which is always safe.
// The library becomes a follower when its main goroutine runs again.
//
// It resigns only if the other voters can do better. If they share its disk, nobody could
// store a vote. The leader then stays, and goes on serving reads and renewing leases.

var errResigned = errors.New("consensus: this node has resigned as leader, because its disk is stalled")

// DiskStalled reports that a write of the log is taking too long. Call it repeatedly until
// the write ends. It never blocks.
func (g *Group) DiskStalled() {
	select {
	case g.leadership.stalled <- struct{}{}:
	default:
	}
}

// resign gives up the current term, if this node leads and can be replaced.
func (l *leadership) resign() {
	g := l.g
	if l.current == nil || !g.replaceable(l.current.term) {
		return
	}
	successor, ok := g.successor(l.current.term)
	if !ok {
		return
	}
	g.log.Warn("resigning as leader because the disk is stalled", "term", l.current.term, "successor", successor.ID)
	g.link.resigned.Store(l.current.term)
	g.background.Go(func() {
		request := &raft.TimeoutNowRequest{RPCHeader: g.link.header()}
		// If this fails, the voters notice the silence instead.
		_ = g.link.TimeoutNow(successor.ID, successor.Address, request, new(raft.TimeoutNowResponse))
	})
}

// replaceable reports whether the other voters have a majority that responds, and that
// has stored every entry sent to it.
func (g *Group) replaceable(term uint64) bool {
	health := g.contacts.health(term)
	voters := g.link.voters()
	working := 0
	for _, s := range voters {
		h, known := health[string(s.ID)]
		responds := known && g.cfg.Now().Sub(h.LastContact) <= g.cfg.Timing.Heartbeat
		if responds && h.LastIndex >= g.contacts.lastSent(string(s.ID)) {
			working++
		}
	}
	return working > len(voters)/2
}

func (c *contacts) lastSent(peer string) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peerLocked(peer).sent
}

// noteLeader remembers the sender of a request that is of a later term than the library's.
// While the library waits for the disk it learns of no new leader, and the node's worker
// needs one to renew its lease.
func (l *link) noteLeader(request *raft.AppendEntriesRequest) {
	if !l.started.Load() || request.Term <= l.raft.CurrentTerm() {
		return
	}
	heard := &LeaderInfo{ID: string(request.ID), Addr: string(l.DecodePeer(request.Addr)), Term: request.Term}
	for {
		old := l.newLeader.Load()
		if old != nil && old.Term >= heard.Term {
			return
		}
		if l.newLeader.CompareAndSwap(old, heard) {
			return
		}
	}
}

// releaser frees the proposer from an entry that waits for this node's disk.
type releaser struct {
	mu       sync.Mutex
	c        chan struct{}
	released bool
	ended    bool // for good
}

// channel is closed by the next release.
func (r *releaser) channel() chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.c
}

func (r *releaser) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.released {
		r.released = true
		close(r.c)
	}
}

// end is release without a later renewal.
func (r *releaser) end() {
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	r.release()
}

// renew lets the entries of a new term wait again.
func (r *releaser) renew() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.released && !r.ended {
		r.released = false
		r.c = make(chan struct{})
	}
}
