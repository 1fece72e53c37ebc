package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// contacts is what this node knows about its peers from the AppendEntries that
// it sends (as a leader), and about the leader from those that it gets.
//
// It exists because the library's own VerifyLeader is not strict enough for
// linearizable reads: it counts the answer to a heartbeat that was sent before
// the read began, and it counts non-voters. With elections by evidence, which
// wait for no lease, both let a deposed leader answer with old data. So we
// count ourselves: voters, and only answers to requests sent after the start.
type contacts struct {
	now func() time.Time

	mu    sync.Mutex
	seq   uint64              // guarded by mu; orders sends and rounds
	peers map[string]*contact // guarded by mu

	// What a follower last heard, guarded by mu. See heard.
	freshAt   time.Time
	pendingAt time.Time
	pendingIx uint64
	heardTerm uint64    // of the last message
	heardAt   time.Time // when it came; of a leader that does not give its word
	arrivals  []arrival // of that term, rising

	ledAt time.Time // guarded by mu; see led

	acked chan struct{} // capacity 1: a peer has answered
}

type contact struct {
	term   uint64    // of the newest answer
	seq    uint64    // when the answered request was sent
	sentAt time.Time // the same as a time
	last   uint64    // last index in its log
	sent   uint64    // last index of the latest entries sent to it

	// Of the term storeTerm. A stalled disk stops these, but not the answers to heartbeats.
	storeTerm uint64
	stored    uint64    // last index that it has acknowledged
	owedSince time.Time // since when it has acknowledged none of the entries sent to it

	vouching vouching
}

func newContacts(now func() time.Time) *contacts {
	return &contacts{now: now, peers: map[string]*contact{}, acked: make(chan struct{}, 1)}
}

// mark returns a point in the order of sends.
func (c *contacts) mark() (uint64, time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seq++
	return c.seq, c.now()
}

func (c *contacts) peerLocked(id string) *contact {
	p := c.peers[id]
	if p == nil {
		p = &contact{}
		c.peers[id] = p
	}
	return p
}

// answered records that peer accepted a request of the given term that was
// sent at the mark.
func (c *contacts) answered(peer string, term, seq uint64, sentAt time.Time, last uint64) {
	c.mu.Lock()
	p := c.peerLocked(peer)
	if term > p.term || term == p.term && seq > p.seq {
		p.term, p.seq, p.sentAt = term, seq, sentAt
	}
	p.last = last
	c.mu.Unlock()
	select {
	case c.acked <- struct{}{}:
	default:
	}
}

// storingLocked returns a peer, with what it has stored in a term. It returns nil if a
// later term has begun.
func (c *contacts) storingLocked(peer string, term uint64) *contact {
	p := c.peerLocked(peer)
	if term < p.storeTerm {
		return nil
	}
	if term > p.storeTerm {
		p.storeTerm, p.stored, p.owedSince = term, 0, time.Time{}
	}
	return p
}

// sending records the index of the last entry in a request to a peer.
func (c *contacts) sending(peer string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.storingLocked(peer, term)
	if p == nil {
		return
	}
	p.sent = index
	if p.owedSince.IsZero() {
		p.owedSince = c.now()
	}
}

// acknowledged records that a peer has stored entries or a snapshot up to an index.
func (c *contacts) acknowledged(peer string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.storingLocked(peer, term); p != nil {
		p.stored, p.owedSince = index, time.Time{}
	}
}

// confirmed reports whether a majority of the voters accepted this leader of
// this term in answers to requests sent after the mark.
func (c *contacts) confirmed(self string, servers []raft.Server, term, mark uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acceptedLocked(self, servers, term, mark)
}

func (c *contacts) acceptedLocked(self string, servers []raft.Server, term, mark uint64) bool {
	voters, yes := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		p := c.peers[string(s.ID)]
		if string(s.ID) == self || p != nil && p.term == term && p.seq > mark {
			yes++
		}
	}
	return voters > 0 && yes > voters/2
}

// quorumAt is the latest time at which a majority of the voters is known to
// have followed this leader; zero if never.
func (c *contacts) quorumAt(self string, servers []raft.Server, term uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	var at []time.Time
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		switch p := c.peers[string(s.ID)]; {
		case string(s.ID) == self:
			at = append(at, c.now())
		case p != nil && p.term == term:
			at = append(at, p.sentAt)
		default:
			at = append(at, time.Time{})
		}
	}
	if len(at) == 0 {
		return time.Time{}
	}
	slices.SortFunc(at, func(a, b time.Time) int { return b.Compare(a) })
	return at[len(at)/2] // with n voters the first n/2+1 are a majority
}

// led records, at the end of an office, when a majority was last known to
// follow it. The state stays as current as it was then.
func (c *contacts) led(at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at.After(c.ledAt) {
		c.ledAt = at
	}
}

func (c *contacts) settleLocked(applied uint64) {
	if !c.pendingAt.IsZero() && c.pendingIx <= applied {
		if c.pendingAt.After(c.freshAt) {
			c.freshAt = c.pendingAt
		}
		c.pendingAt = time.Time{}
	}
}

// fresh is the time as of which the state of a node out of office is known to
// be current, from the leader's word or from its own last office; zero if never.
func (c *contacts) fresh(applied uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(applied)
	if c.ledAt.After(c.freshAt) {
		return c.ledAt
	}
	return c.freshAt
}

// Health is what the leader knows about a server.
type Health struct {
	LastContact time.Time // when the last answered request was sent; zero = never in this term
	LastIndex   uint64    // last index in its log, as of then

	stored    uint64    // see contact
	owedSince time.Time // zero if it owes nothing
}

// health returns what answers of this term say.
func (c *contacts) health(term uint64) map[string]Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make(map[string]Health, len(c.peers))
	for id, p := range c.peers {
		if p.term != term {
			continue
		}
		h := Health{LastContact: p.sentAt, LastIndex: p.last}
		if p.storeTerm == term {
			h.stored, h.owedSince = p.stored, p.owedSince
		}
		out[id] = h
	}
	return out
}
