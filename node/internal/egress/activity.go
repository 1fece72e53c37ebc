package egress

import (
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/node/internal/attempt"
)

// This file tells a connection that is in use from one that lies in a program's pool, so that a
// workspace is not put to sleep during a call. A tunnel shows only who has sent how much, and when.

// For how long a silent connection counts as in use.
const (
	// awaitingSilence is for one that awaits a response. The SDKs of models wait as long.
	awaitingSilence = 10 * time.Minute
	// unclearSilence is for TLS that got only a small, prompt reply. That may be the response, or
	// only session tickets and HTTP/2 acknowledgements.
	unclearSilence = 3 * time.Minute
	// streamSilence is for a response that may go on.
	streamSilence = 30 * time.Second
	// lullSilence makes it likely that such a response has ended.
	lullSilence = time.Second
	// deliverySilence lets the program take a complete response.
	deliverySilence = 50 * time.Millisecond

	smallReplyBytes = 2 << 10
	promptReply     = time.Second
)

// activity knows the task's connections. Its zero value is ready.
type activity struct {
	mu          sync.Mutex
	open        map[*exchange]bool
	closedUntil time.Time // the closed ones count as in use until then
}

// exchange is what has passed over one connection. A nil one records nothing.
type exchange struct {
	all *activity // its mu guards the rest

	lastAt     time.Time // of anything
	sentAt     time.Time // of the task's latest bytes; zero before the first
	replyBytes int       // since then
	tls        bool
	request    requestState
}

// requestState is known for the connections whose requests the proxy forwards one by one.
type requestState uint8

const (
	requestUnknown requestState = iota
	requestOpen
	requestDone
)

func (a *activity) begin() *exchange {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[*exchange]bool{}
	}
	e := &exchange{all: a, lastAt: time.Now()}
	a.open[e] = true
	return e
}

// connections is attempt.Attempt.Connections.
func (a *activity) connections() attempt.Connections {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := attempt.Connections{Open: len(a.open), InUseUntil: a.closedUntil, LullFrom: a.closedUntil}
	for e := range a.open {
		c.InUseUntil = later(c.InUseUntil, e.lastAt.Add(e.silence(streamSilence)))
		c.LullFrom = later(c.LullFrom, e.lastAt.Add(e.silence(lullSilence)))
	}
	return c
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// silence returns for how long the connection counts as in use, given the time for one that awaits nothing.
func (e *exchange) silence(unawaited time.Duration) time.Duration {
	switch {
	case e.request == requestDone:
		return deliverySilence
	case e.sentAt.IsZero():
		return unawaited
	case e.request == requestOpen || e.replyBytes == 0:
		return awaitingSilence
	case e.tls && e.replyBytes < smallReplyBytes && e.lastAt.Sub(e.sentAt) < promptReply:
		return unclearSilence
	}
	return unawaited
}

func (e *exchange) record(change func()) {
	if e == nil {
		return
	}
	e.all.mu.Lock()
	defer e.all.mu.Unlock()
	e.lastAt = time.Now()
	change()
}

func (e *exchange) sent() {
	e.record(func() {
		e.sentAt = e.lastAt
		e.replyBytes = 0
		if e.request == requestDone {
			e.request = requestUnknown
		}
	})
}

func (e *exchange) received(bytes int)        { e.record(func() { e.replyBytes += bytes }) }
func (e *exchange) usesTLS()                  { e.record(func() { e.tls = true }) }
func (e *exchange) setRequest(r requestState) { e.record(func() { e.request = r }) }

// end says that the task gets no more data. undelivered means that some is still in the node's socket.
func (e *exchange) end(undelivered bool) {
	e.record(func() {
		if !e.all.open[e] {
			return
		}
		delete(e.all.open, e)
		silence := deliverySilence
		if undelivered {
			silence = streamSilence
		}
		e.all.closedUntil = later(e.all.closedUntil, e.lastAt.Add(silence))
	})
}

// beginRequest marks a request on the task's connection, until the result is called.
func (c *ownedConn) beginRequest() (end func()) {
	c.ticket.exchange.setRequest(requestOpen)
	return func() {
		state := requestDone
		if hasUnsent(c) {
			state = requestUnknown
		}
		c.ticket.exchange.setRequest(state)
	}
}

func (c *ownedConn) endExchange() {
	if e := c.ticket.exchange; e != nil {
		e.end(hasUnsent(c))
	}
}

// hasUnsent reports whether a connection's peer has had no space for all that was written.
func hasUnsent(conn net.Conn) bool {
	info := tcpInfo(conn)
	return info.State != unix.BPF_TCP_CLOSE && info.Notsent_bytes > 0
}
