package egress

import (
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/lib/share"
)

const (
	// maxSlotWait, and a dial after it, end before Linux gives up a connect at 127 seconds.
	maxSlotWait = time.Minute
	maxWaiting  = 1024 // connections of one attempt
	// closeIdleAfter is how long a connection waits before idle HTTP connections make way.
	// Closing one can break a request that the task is just sending.
	closeIdleAfter = time.Second
)

// ticket is one connection's part of the limits. Its functions may be called repeatedly.
type ticket struct {
	leaveSlot, leavePool func()
	sender               *sender
	exchange             *exchange
}

func (t ticket) release() {
	t.leaveSlot()
	t.leavePool()
	t.sender.remove()
	t.exchange.end(false)
}

// admit counts one more connection against its namespace's share, and waits for its turn
// under the attempt's limit.
func (p *proxy) admit() (ticket, error) {
	leavePool, err := p.pool.TryTake(share.Claim{Namespace: p.namespace, Lasting: true})
	if err != nil {
		return ticket{}, p.meter.deny(client.OtherHosts, client.DeniedNodeBusy)
	}
	if !p.awaitSlot() {
		leavePool()
		if err := p.ctx.Err(); err != nil {
			return ticket{}, err
		}
		return ticket{}, p.meter.deny(client.OtherHosts, client.DeniedConnectionLimit)
	}
	return p.newTicket(sync.OnceFunc(p.slots.leave), leavePool), nil
}

func (p *proxy) newTicket(leaveSlot, leavePool func()) ticket {
	return ticket{leaveSlot: leaveSlot, leavePool: leavePool, sender: p.senders.add(), exchange: p.activity.begin()}
}

func (p *proxy) awaitSlot() bool {
	ctx, cancel := context.WithTimeout(p.ctx, p.slotWait)
	defer cancel()
	closeIdle := time.AfterFunc(closeIdleAfter, func() { p.server.SetKeepAlivesEnabled(false) })
	taken := p.slots.take(ctx)
	closeIdle.Stop()
	if !p.slots.crowded() {
		p.server.SetKeepAlivesEnabled(true)
	}
	return taken
}

// slots enforces egress.max_connections, in order of arrival.
type slots struct {
	mu           sync.Mutex
	limit, taken int
	waiting      []chan struct{}
	halfClosed   []*ownedConn // oldest first
}

func (s *slots) currentLimit() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit
}

func (s *slots) setLimit(limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = limit
	s.grant()
}

func (s *slots) crowded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting) > 0
}

// take reports whether it got a slot before ctx ended.
func (s *slots) take(ctx context.Context) bool {
	granted := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == maxWaiting {
		return false
	}
	s.waiting = append(s.waiting, granted)
	s.grant()

	s.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	s.mu.Lock()

	place := slices.Index(s.waiting, granted)
	if place < 0 {
		return true
	}
	s.waiting = slices.Delete(s.waiting, place, place+1)
	return false
}

func (s *slots) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken--
	s.grant()
}

// grant needs mu.
func (s *slots) grant() {
	for len(s.waiting) > 0 && s.taken < s.limit {
		close(s.waiting[0])
		s.waiting = s.waiting[1:]
		s.taken++
	}
}

// retire frees the slot of a connection that its server has closed, which a program's pool
// may keep for hours. The server may still be reading, so the connection stays open until
// as many newer ones as the limit are in this state.
func (s *slots) retire(conn *ownedConn) {
	s.mu.Lock()
	s.halfClosed = slices.DeleteFunc(s.halfClosed, func(c *ownedConn) bool { return c.closed.Load() })
	s.halfClosed = append(s.halfClosed, conn)
	excess := max(len(s.halfClosed)-s.limit, 0)
	oldest := slices.Clone(s.halfClosed[:excess])
	s.halfClosed = s.halfClosed[excess:]
	s.mu.Unlock()
	for _, old := range oldest {
		old.Close()
	}
	conn.ticket.leaveSlot()
}
