package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

// QUIC has one idle timeout for a whole connection, and a listener must choose it before it
// knows the class. Accepted and Bulk connections therefore get Limits.Outage from QUIC, and
// this file applies Limits.Idle to all that they carry except kept streams.

// nudgeBytes makes a packet large enough for a restarted peer to respond with a stateless reset.
const nudgeBytes = 64

// Keep lets a stream of class Bulk outlast Limits.Outage of silence, and the replacement of
// its connection by age. It still ends with the peer's process or certificate. Both ends
// must call it, once the peer has accepted the request: until then, another peer may do.
func (s *Stream) Keep() {
	c := s.conn
	if c.streams.keep(s) {
		c.guarding.Do(c.startGuards)
	}
}

// streamSet holds the open streams of a Bulk connection.
type streamSet struct {
	mu         sync.Mutex
	open, kept map[*Stream]struct{} // disjoint
}

func (set *streamSet) add(s *Stream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.open == nil {
		set.open, set.kept = map[*Stream]struct{}{}, map[*Stream]struct{}{}
	}
	set.open[s] = struct{}{}
}

func (set *streamSet) remove(s *Stream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.open, s)
	delete(set.kept, s)
}

// keep reports whether the stream was open and not yet kept.
func (set *streamSet) keep(s *Stream) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	_, ok := set.open[s]
	if ok {
		delete(set.open, s)
		set.kept[s] = struct{}{}
	}
	return ok
}

func (set *streamSet) anyKept() bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	return len(set.kept) > 0
}

// takeOthers removes and returns the streams that are not kept.
func (set *streamSet) takeOthers() map[*Stream]struct{} {
	set.mu.Lock()
	defer set.mu.Unlock()
	others := set.open
	set.open = map[*Stream]struct{}{}
	return others
}

// usable reports whether new requests should go to the connection.
func (c *Conn) usable() bool { return c.Alive() && !c.silent.Load() }

func (c *Conn) packetsReceived() uint64 { return c.q.ConnectionStats().PacketsReceived }

// endSilent ends what must not wait for a silent peer. Upkeep calls it at every tick.
func (m *Mux) endSilent() {
	var watched []*Conn
	m.mu.Lock()
	for c := range m.conns {
		if c.accepted() || c.class == Bulk {
			watched = append(watched, c)
		}
	}
	m.mu.Unlock()
	for _, c := range watched {
		c.countSilence()
		if !c.silent.Load() {
			continue
		}
		if !c.streams.anyKept() {
			c.end(codeSilent, "no response from the peer")
			continue
		}
		c.spared.Store(true)
		for s := range c.streams.takeOthers() {
			s.cancel(streamSilent)
		}
	}
}

// countSilence counts ticks rather than time, so that a stall of this process is not held against the peer.
func (c *Conn) countSilence() {
	limits := &c.mux.cfg.Limits
	stats := c.q.ConnectionStats()
	// A peer owes a packet only after a keep-alive or a request.
	untilAsked := c.mux.keepAlive(c.class, !c.accepted())
	switch {
	case stats.PacketsReceived != c.heard:
		c.heard, c.quiet = stats.PacketsReceived, 0
	case stats.PacketsReceived == c.heardAtOpen.Load():
		c.quiet = max(c.quiet+limits.Upkeep, untilAsked)
	default:
		c.quiet += limits.Upkeep
	}
	// The queue of a full link lengthens the round trip. As in QUIC, wait for three probe timeouts.
	timeout := max(limits.Idle, 3*(stats.SmoothedRTT+4*stats.MeanDeviation))
	c.silent.Store(c.quiet >= untilAsked+timeout)
}

// startGuards starts the goroutines that tell an outage from a dead peer. They end with the connection.
func (c *Conn) startGuards() {
	for _, guard := range []func(){c.nudge, c.watchPort} {
		if !c.mux.track() {
			return
		}
		go func() {
			defer c.mux.wg.Done()
			guard()
		}()
	}
}

// whileSilent calls f at the pace of keep-alives whenever the connection is silent.
func (c *Conn) whileSilent(f func()) {
	for tick := time.Tick(c.mux.cfg.Limits.KeepAlive); ; {
		select {
		case <-c.Context().Done():
			return
		case <-tick:
			if c.silent.Load() {
				f()
			}
		}
	}
}

// nudge finds the end of an outage sooner than QUIC's probes, whose pause doubles each time.
func (c *Conn) nudge() {
	c.whileSilent(func() {
		_ = c.SendDatagram(make([]byte, nudgeBytes)) // it blocks while the congestion window is full
	})
}

// watchPort ends a silent connection if the peer's host says that nothing listens at its port.
func (c *Conn) watchPort() {
	// A NAT or a firewall may say that of a live peer, which then goes on sending.
	refusedAtFirst := c.portRefuses()
	heardAtFirst := c.packetsReceived()
	c.whileSilent(func() {
		alwaysRefuses := refusedAtFirst && c.packetsReceived() != heardAtFirst
		if !alwaysRefuses && c.portRefuses() {
			c.end(codeSilent, "the peer's process has ended")
		}
	})
}

// portRefuses sends a byte that is no QUIC packet, and waits for ICMP's "port unreachable".
func (c *Conn) portRefuses() bool {
	probe, err := net.Dial("udp", c.RemoteAddr().String())
	if err != nil {
		return false
	}
	defer probe.Close()
	defer context.AfterFunc(c.Context(), func() { _ = probe.Close() })()
	_ = probe.SetDeadline(time.Now().Add(c.mux.cfg.Limits.Idle / 2)) // the write reports a closed socket
	var b [1]byte
	if _, err = probe.Write(b[:]); err == nil {
		_, err = probe.Read(b[:])
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
