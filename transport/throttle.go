package transport

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// QUIC's congestion control slows down only when packets are lost. Home routers and mobile
// links queue them for seconds before that, and the heartbeats of other connections wait in
// the same queue. So a Bulk connection also slows down when its round trip grows, as
// LEDBAT does (RFC 6817).
const (
	// maxQueueDelay is a quarter of the silence that causes an election.
	maxQueueDelay = 200 * time.Millisecond
	// judgeEvery is how long a queue must stand to count. A busy CPU delays only some packets.
	judgeEvery = 250 * time.Millisecond

	cutFactor = 0.7
	// maxFutileCuts that have not shortened the round trip show that the delay has another cause.
	maxFutileCuts = 5
	// growthStep is added to the rate's growth in each interval in which the queue is nearly empty.
	growthStep = 0.01
	// fairStepBytes is added to the rate in each interval, so that connections end up with equal parts.
	fairStepBytes     = 2 << 10
	minBytesPerSecond = 16 << 10

	// throttledPieceBytes is written at a time. Smaller writes, such as keystrokes, never wait.
	throttledPieceBytes = 8 << 10
)

// delayControl chooses a rate that keeps the queue on a path short.
type delayControl struct {
	limit float64       // bytes per second; 0 is none
	base  time.Duration // the round trip without our queue

	previous   time.Duration // the round trip in the interval before
	futileCuts int
	growth     float64
}

// judge takes the shortest round trip of an interval, and QUIC's congestion window.
func (d *delayControl) judge(rtt time.Duration, windowBytes float64) {
	d.base = min(d.base, rtt)
	queue := rtt - d.base
	windowRate := windowBytes / rtt.Seconds()
	draining := rtt < d.previous-d.previous/10
	d.previous = rtt
	switch {
	case queue <= maxQueueDelay:
		d.futileCuts = 0
		d.grow(queue, windowRate)
	case draining:
		d.futileCuts = 0
	case d.futileCuts == maxFutileCuts:
		*d = delayControl{base: rtt}
	default:
		if d.limit == 0 || d.limit > windowRate {
			d.limit = windowRate
		}
		d.limit = max(cutFactor*d.limit, minBytesPerSecond)
		d.growth = 0
		d.futileCuts++
	}
}

func (d *delayControl) grow(queue time.Duration, windowRate float64) {
	if d.limit == 0 {
		return
	}
	d.growth += growthStep
	if queue > maxQueueDelay/10 {
		d.growth = 0
	}
	d.limit += d.growth*d.limit + fairStepBytes
	if d.limit > 2*windowRate {
		d.limit = 0
	}
}

// throttle applies a delayControl to the streams of one connection.
type throttle struct {
	mu       sync.Mutex
	control  delayControl
	limiter  *rate.Limiter // nil while there is no limit
	began    time.Time     // the current interval
	shortest time.Duration // round trip in it
}

// limiterFor notes a connection's round trip, and returns what its writes must wait for, or nil.
func (t *throttle) limiterFor(c *Conn) *rate.Limiter {
	stats := c.q.ConnectionStats()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		t.control.base = stats.MinRTT
		t.shortest = stats.MinRTT
	}
	t.shortest = min(t.shortest, stats.LatestRTT)
	if time.Since(t.began) < max(judgeEvery, t.shortest) {
		return t.limiter
	}
	t.control.judge(t.shortest, float64(stats.CongestionWindow))
	t.began = time.Now()
	t.shortest = stats.LatestRTT
	switch limit := rate.Limit(t.control.limit); {
	case limit == 0:
		t.limiter = nil
	case t.limiter == nil:
		t.limiter = rate.NewLimiter(limit, 2*throttledPieceBytes)
	default:
		t.limiter.SetLimit(limit)
	}
	return t.limiter
}

// writeThrottled writes to the QUIC stream, as fast as the connection's throttle allows.
func (s *Stream) writeThrottled(b []byte) (written int, _ error) {
	if s.conn.class != Bulk || len(b) < throttledPieceBytes {
		return s.q.Write(b)
	}
	limiter := s.conn.throttle.limiterFor(s.conn)
	if limiter == nil {
		return s.q.Write(b)
	}
	for piece := range slices.Chunk(b, throttledPieceBytes) {
		if limiter.WaitN(s.q.Context(), len(piece)) != nil {
			return written, context.Cause(s.q.Context())
		}
		n, err := s.q.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
