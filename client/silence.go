package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

// net/http closes a connection whose ping gets no response, with all that it carries. Most
// requests should indeed go to another server then, but a session cannot. So net/http waits
// for outageTimeout, and this file ends the other requests after silenceTimeout.
const (
	pingAfter      = 5 * time.Second
	silenceTimeout = 8 * time.Second
	// outageTimeout covers an outage of half as long: TCP doubles its pause at each retransmission.
	outageTimeout = 90 * time.Second
	silenceTick   = time.Second / 2
)

var errSilent = errors.New("the server has stopped responding")

// keeping says whether a request waits through an outage.
type keeping uint8

const (
	keepNever keeping = iota
	// keepOnceHeard is for a request that another server can take, unless it is under way.
	keepOnceHeard
	// keepAlways is for one that must not be repeated, and gets no response before it is done.
	keepAlways
)

type keepingKey struct{}

// watchingTransport watches the HTTP/2 connections of an http.Transport for silence.
type watchingTransport struct {
	pool atomic.Pointer[http.Transport]
}

// watchSilence takes over a transport that has not been used.
func watchSilence(template *http.Transport) *watchingTransport {
	t := &watchingTransport{}
	dial := template.DialContext
	// A single connection cannot be taken out of net/http's pool, so the pool is replaced.
	replacePool := func() { t.pool.Swap(template.Clone()).CloseIdleConnections() }
	template.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, leavePool: sync.OnceFunc(replacePool), calls: map[*watchedCall]uint64{}}, nil
	}
	t.pool.Store(template.Clone())
	return t
}

func (t *watchingTransport) CloseIdleConnections() { t.pool.Load().CloseIdleConnections() }

func (t *watchingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	call := &watchedCall{}
	call.keep, _ = req.Context().Value(keepingKey{}).(keeping)
	call.ctx, call.cancel = context.WithCancelCause(req.Context())
	ctx := httptrace.WithClientTrace(call.ctx, &httptrace.ClientTrace{GotConn: call.gotConn})
	resp, err := t.pool.Load().RoundTrip(req.WithContext(ctx))
	if err != nil {
		call.cancel(nil)
		return nil, call.explain(err)
	}
	call.body, resp.Body = resp.Body, call
	call.closeBody = sync.OnceValue(call.body.Close)
	call.duplex = resp.ProtoMajor == 2 && req.ContentLength < 0
	if call.duplex {
		// net/http does not notice a cancellation while the request's body waits for flow control.
		context.AfterFunc(call.ctx, func() { _ = call.closeBody() })
	}
	return resp, nil
}

// watchedCall is a request in progress, and then the body of its response.
type watchedCall struct {
	keep      keeping
	ctx       context.Context
	cancel    context.CancelCauseFunc
	body      io.ReadCloser
	closeBody func() error // net/http would return unread bytes to the window at every call
	duplex    bool         // the request's body may still be under way
}

func (c *watchedCall) gotConn(info httptrace.GotConnInfo) {
	secure, ok := info.Conn.(*tls.Conn)
	if ok && secure.ConnectionState().NegotiatedProtocol == "h2" { // HTTP/1 has no pings
		secure.NetConn().(*watchedConn).add(c)
	}
}

func (c *watchedCall) explain(err error) error {
	switch {
	case err == nil || err == io.EOF:
		return err
	case context.Cause(c.ctx) == errSilent:
		return errSilent
	case c.duplex && c.ctx.Err() != nil:
		return c.ctx.Err() // err may only say that the body was closed
	}
	return err
}

func (c *watchedCall) Read(b []byte) (int, error) {
	n, err := c.body.Read(b)
	return n, c.explain(err)
}

func (c *watchedCall) Close() error {
	defer c.cancel(nil)
	return c.closeBody()
}

// watchedConn takes any byte for a sign of life: on a full link, a ping waits behind an upload.
type watchedConn struct {
	net.Conn
	leavePool func()
	received  atomic.Uint64 // bytes
	closed    atomic.Bool
	givenUp   atomic.Bool // it was closed for its silence

	mu    sync.Mutex
	calls map[*watchedCall]uint64 // with what had been received when each began
	timer *time.Timer             // runs tick, from the first call on
	heard uint64                  // received, at the last tick
	quiet time.Duration           // counted in ticks, so that a pause of this process adds nothing
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(uint64(n))
	if err != nil && c.givenUp.Load() {
		err = errSilent
	}
	return n, err
}

func (c *watchedConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

func (c *watchedConn) add(call *watchedCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls[call] = c.received.Load()
	context.AfterFunc(call.ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, call)
	})
	if c.timer == nil {
		c.timer = time.AfterFunc(silenceTick, c.tick)
	}
}

func (c *watchedConn) tick() {
	if c.closed.Load() {
		return
	}
	silent, kept, others := c.countSilence()
	if !silent {
		return
	}
	if kept == 0 {
		c.givenUp.Store(true)
		_ = c.Close() // its requests report the failure
		return
	}
	c.leavePool()
	for _, call := range others {
		call.cancel(errSilent)
	}
}

// countSilence also schedules the next tick, and sorts the calls of a silent connection.
func (c *watchedConn) countSilence() (silent bool, kept int, others []*watchedCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer.Reset(silenceTick)
	if received := c.received.Load(); received != c.heard {
		c.heard, c.quiet = received, 0
	}
	c.quiet += silenceTick
	if c.quiet < silenceTimeout {
		return false, 0, nil
	}
	for call, heardAtStart := range c.calls {
		if call.keep == keepAlways || call.keep == keepOnceHeard && c.heard != heardAtStart {
			kept++
		} else {
			others = append(others, call)
		}
	}
	return true, kept, others
}
