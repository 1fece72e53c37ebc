package transport

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

// register files a connection and arranges for its end. It refuses when the
// Mux is closed, when the peer was revoked while the handshake ran, or when
// the peer has too many.
func (m *Mux) register(c *Conn) error {
	if cert := c.q.ConnectionState().TLS.PeerCertificates; len(cert) > 0 {
		c.expires = cert[0].NotAfter
	}
	c.born = m.cfg.Now()
	// Three quarters to five quarters of MaxAge: nodes that start together
	// must not dial anew together.
	c.retireAt = c.born.Add(time.Duration(float64(m.cfg.Limits.MaxAge) * (0.75 + 0.5*m.cfg.Rand())))

	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return ErrClosed
	}
	if n := len(m.accepted[c.peer]); c.accepted() && c.peer != "" {
		if n >= m.cfg.Limits.PerNode {
			m.dropSpared(c.peer)
		}
		if len(m.accepted[c.peer]) >= m.cfg.Limits.PerNode {
			m.mu.Unlock()
			return fmt.Errorf("%w: %d from node %s", ErrTooMany, n, c.peer)
		}
		m.accepted[c.peer] = append(m.accepted[c.peer], c)
	}
	m.conns[c] = struct{}{}
	m.wakeUpkeep()
	m.wg.Add(1)
	m.mu.Unlock()
	forget := func() {}
	if c.peer != "" {
		forget = m.nodeSockets.add(c.RemoteAddr().String())
	}
	context.AfterFunc(c.q.Context(), func() {
		forget()
		m.ended(c)
	})
	// Only now: CloseNode either sees the connection in the table or has been
	// preceded by the revocation that is seen here.
	if c.peer != "" && m.cfg.Revoked(c.peer) {
		return fmt.Errorf("%w: %s", ErrRevoked, c.peer)
	}
	return nil
}

// dropSpared ends a peer's oldest connection that only kept streams hold open, if
// there is one, so that those never lock the peer out. m.mu is held.
func (m *Mux) dropSpared(peer string) {
	conns := m.accepted[peer]
	i := slices.IndexFunc(conns, func(c *Conn) bool { return c.spared.Load() })
	if i < 0 {
		return
	}
	oldest := conns[i]
	m.accepted[peer] = slices.Delete(conns, i, i+1)
	m.wg.Go(func() { oldest.end(codeTooMany, "too many connections") })
}

func (c *Conn) accepted() bool { return c.addr == "" }

// ended runs once per registered connection, after its end.
func (m *Mux) ended(c *Conn) {
	defer m.wg.Done()
	m.known.Delete(c.q)
	m.mu.Lock()
	delete(m.conns, c)
	if c.accepted() && c.peer != "" {
		m.accepted[c.peer] = slices.DeleteFunc(m.accepted[c.peer], func(o *Conn) bool { return o == c })
		if len(m.accepted[c.peer]) == 0 {
			delete(m.accepted, c.peer)
		}
	}
	for k, d := range m.dials {
		if d.conn() == c {
			delete(m.dials, k)
		}
	}
	closed := m.closed
	m.mu.Unlock()
	cause := context.Cause(c.q.Context())
	m.cfg.Logger.Debug("connection ended", "class", c.class.String(), "peer", c.name(), "cause", cause)
	// A live peer that has given up a silent connection resets it too.
	if e, ok := evidenceOf(cause); ok && c.peer != "" && !closed && !c.silent.Load() {
		m.cfg.OnEvidence(c.peer, e)
	}
}

// allowWindow lets only authenticated peers grow past the initial window, and
// clients less than nodes. quic-go forbids calls on the connection in here.
func (m *Mux) allowWindow(q *quic.Conn, more uint64) bool {
	room, ok := m.known.Load(q)
	if !ok {
		return false
	}
	left, client := room.(*atomic.Int64)
	return !client || left.Add(-int64(more)) >= 0
}

// know files that the peer of an accepted connection has shown who it is. Room is
// what its window may grow by: a *atomic.Int64, or nil for as much as it wants.
func (m *Mux) know(c *Conn, room any) {
	m.known.Store(c.q, room)
	if !c.Alive() { // ended may have run before the Store
		m.known.Delete(c.q)
	}
}

// CloseNode ends every connection from and to a node. Call it after the node
// is in the revocation set, otherwise it just dials again.
func (m *Mux) CloseNode(nodeID string) {
	m.closeWhere(codeRevoked, "node revoked", func(c *Conn) bool { return c.peer == nodeID })
}

func (m *Mux) closeWhere(code quic.ApplicationErrorCode, why string, match func(*Conn) bool) {
	m.mu.Lock()
	var list []*Conn
	for c := range m.conns {
		if match(c) {
			list = append(list, c)
		}
	}
	m.mu.Unlock()
	var wg sync.WaitGroup
	for _, c := range list {
		wg.Go(func() { c.end(code, why) })
	}
	wg.Wait()
}
