package transport

import (
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

// This file keeps a long round trip from limiting the speed of Bulk connections.

// quic-go grows each stream's window from the initial one, which would cost a chunk seven round
// trips. So connections that cannot be a stranger's begin with windows for whole chunks.
const (
	wideStreamWindow = 4 << 20
	wideConnWindow   = 8 * wideStreamWindow // a few streams that nobody reads must not block the others
)

func widen(qc *quic.Config) *quic.Config {
	qc.InitialStreamReceiveWindow = wideStreamWindow
	qc.InitialConnectionReceiveWindow = wideConnWindow
	return qc
}

// listenerConfig has to choose the windows before the handshake. It widens them for the socket of
// a node that is already connected, since nobody else can complete a handshake from there.
func (m *Mux) listenerConfig() *quic.Config {
	qc := m.quicConfig(0, false)
	qc.GetConfigForClient = func(client *quic.ClientInfo) (*quic.Config, error) {
		if m.nodeSockets.has(client.RemoteAddr.String()) {
			return widen(m.quicConfig(0, false)), nil
		}
		return m.quicConfig(0, false), nil
	}
	return qc
}

// socketSet counts the authenticated connections of each remote address. Its lock is a leaf.
type socketSet struct {
	mu    sync.Mutex
	conns map[string]int
}

func (s *socketSet) add(addr string) (remove func()) {
	s.change(addr, 1)
	return func() { s.change(addr, -1) }
}

func (s *socketSet) change(addr string, by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		s.conns = map[string]int{}
	}
	s.conns[addr] += by
	if s.conns[addr] == 0 {
		delete(s.conns, addr)
	}
}

func (s *socketSet) has(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conns[addr] > 0
}

// quic-go never forgets a connection's shortest round trip. After the path has become longer,
// it takes the difference for a full queue, and then speeds up by only one packet per round trip.
const (
	longerPathBy  = 30 * time.Millisecond // more than a delayed acknowledgement
	longerPathFor = time.Second           // two keep-alives
	// quietBytes between two ticks of the upkeep are too few to fill a queue.
	quietBytes = 8 << 10
)

// pathWatch tells a path that has become longer from a queue that its connection has filled.
type pathWatch struct {
	previous    quic.ConnectionStats // at the last tick
	busyAt      time.Time
	longerSince time.Time
}

// longer reports whether the round trip was long while the connection was quiet, and has
// stayed long since, even if a transfer has begun meanwhile.
func (w *pathWatch) longer(now time.Time, stats quic.ConnectionStats) bool {
	moved := stats.BytesSent + stats.BytesReceived - w.previous.BytesSent - w.previous.BytesReceived
	if moved > quietBytes {
		w.busyAt = now
	}
	measuredWhileQuiet := stats.LatestRTT != w.previous.LatestRTT && now.Sub(w.busyAt) > 2*stats.LatestRTT
	w.previous = stats
	switch {
	case stats.LatestRTT <= stats.MinRTT+max(longerPathBy, stats.MinRTT/2):
		w.longerSince = time.Time{}
	case w.longerSince.IsZero() && measuredWhileQuiet:
		w.longerSince = now
	}
	return !w.longerSince.IsZero() && now.Sub(w.longerSince) >= longerPathFor
}

// replaceIfOutgrown replaces a Bulk connection whose path has become longer. The streams that
// it has may take their time to finish. Only the upkeep goroutine calls it, and holds m.mu.
func (m *Mux) replaceIfOutgrown(c *Conn, now time.Time) {
	if c.class != Bulk {
		return
	}
	longer := c.path.longer(now, c.q.ConnectionStats())
	if !longer {
		return
	}
	c.path.longerSince = now.Add(retireRetry) // in case the dial fails
	c.outgrown = true
	m.replace(c, now)
}

// finishing reports whether a connection was replaced only for its speed, and still has streams.
func (c *Conn) finishing() bool {
	return c.outgrown && !c.closeAt.IsZero() && !c.distrusted && !c.streams.empty()
}

func (set *streamSet) empty() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return len(set.open)+len(set.kept) == 0
}
