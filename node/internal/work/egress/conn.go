package egress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"holdfast/fsm"
	"holdfast/node/internal/work/links"
)

// listen serves the HTTP proxy's port until the proxy closes.
func (p *proxy) listen(l net.Listener) {
	context.AfterFunc(p.ctx, func() { l.Close() })
	p.loops.Go(func() { p.accept(l, p.serveProxied) })
}

func (p *proxy) serveProxied(conn net.Conn) {
	t, err := p.admit()
	if err != nil {
		fmt.Fprintf(conn, "HTTP/1.1 429 Too Many Requests\r\nConnection: close\r\n\r\nholdfast: %v\n", err)
		conn.Close()
		return
	}
	p.serve(p.ownAdmitted(conn, t))
}

// accept gives each of a listener's connections a goroutine, whose number admit bounds.
func (p *proxy) accept(l net.Listener, serve func(net.Conn)) {
	for p.pace.Wait(p.ctx) == nil {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // out of descriptors
		}
		p.loops.Go(func() { serve(conn) })
	}
}

// serve hands an owned connection to the HTTP server.
func (p *proxy) serve(conn net.Conn) {
	select {
	case p.incoming <- conn:
	case <-p.ctx.Done():
	}
}

// queueListener accepts the connections given to proxy.serve.
type queueListener struct{ p *proxy }

func (l queueListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.p.incoming:
		return conn, nil
	case <-l.p.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (queueListener) Close() error   { return nil }
func (queueListener) Addr() net.Addr { return &net.TCPAddr{} }

// ownedConn is reset with its proxy at the latest. Its Read never takes a reset for an end.
type ownedConn struct {
	net.Conn
	release func()
	ticket  ticket // only of a task's connection

	writing                       sync.Mutex
	wasReset, writeClosed, closed atomic.Bool
}

func (p *proxy) own(conn net.Conn, closed func()) *ownedConn {
	c := &ownedConn{Conn: conn}
	stop := context.AfterFunc(p.ctx, c.abort)
	// A frozen task must hold no transaction open, and nothing may be sent for it.
	stopSuspension := context.AfterFunc(p.attempt.Active(), func() {
		p.attempt.Disturb()
		c.abort()
	})
	c.release = sync.OnceFunc(func() {
		stopSuspension()
		stop()
		closed()
	})
	return c
}

func (p *proxy) ownAdmitted(conn net.Conn, t ticket) *ownedConn {
	c := p.own(conn, t.release)
	c.ticket = t
	t.sender.record(func() { t.sender.task = c })
	return c
}

// Read makes up for the kernel, which reports a reset to only one call, and EOF afterwards.
func (c *ownedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.ticket.exchange.sent(b[:n])
	}
	c.noteReset(err)
	if err != io.EOF || tcpState(c.Conn) != unix.BPF_TCP_CLOSE {
		return n, err
	}
	c.writing.Lock() // a Write cannot block any more, and may have got the report
	defer c.writing.Unlock()
	if c.wasReset.Load() {
		return n, unix.ECONNRESET
	}
	return n, err
}

func (c *ownedConn) Write(b []byte) (int, error) {
	if s := c.ticket.sender; s != nil && s.all.exited.Load() {
		return len(b), nil // the task's closed socket would respond with a reset, and drop what it has yet to send
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	c.ticket.exchange.received(b) // first, because the next request may come before Write returns
	n, err := c.Conn.Write(b)
	c.noteReset(err)
	return n, err
}

func (c *ownedConn) noteReset(err error) {
	if errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.ETIMEDOUT) {
		c.wasReset.Store(true)
	}
}

func (c *ownedConn) Close() error {
	c.closed.Store(true)
	c.endExchange()
	c.release()
	return c.Conn.Close()
}

func (c *ownedConn) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return c.Conn.Close()
	}
	c.endExchange()
	err := half.CloseWrite()
	c.writeClosed.Store(err == nil)
	return err
}

// reset ends a connection so that its peer cannot take what it has read for complete.
func (c *ownedConn) reset() {
	c.abort()
	c.Close()
}

// abort is reset without release. After CloseWrite the data is complete, and must not be discarded.
func (c *ownedConn) abort() {
	if c.writeClosed.Load() {
		c.Conn.Close()
		return
	}
	resetSocket(c.Conn)
}

// NetConn is named as in crypto/tls, for unwrap.
func (c *ownedConn) NetConn() net.Conn { return c.Conn }

// unwrap finds a layer of a connection.
func unwrap[T net.Conn](conn net.Conn) (layer T, found bool) {
	for {
		if layer, found = conn.(T); found {
			return layer, true
		}
		outer, wraps := conn.(interface{ NetConn() net.Conn })
		if !wraps {
			return layer, false
		}
		conn = outer.NetConn()
	}
}

func resetSocket(conn net.Conn) {
	if tcp, ok := unwrap[*net.TCPConn](conn); ok {
		_ = tcp.SetLinger(0) // it may be closed already
		tcp.Close()
	}
	conn.Close()
}

// isConnected is false once TCP has ended in both directions.
func isConnected(conn net.Conn) bool {
	if link, ok := unwrap[*links.Conn](conn); ok {
		return link.Connected()
	}
	return tcpState(conn) != unix.BPF_TCP_CLOSE
}

// tcpState returns one of the kernel's states, which package unix names only for BPF.
func tcpState(conn net.Conn) uint8 { return tcpInfo(conn).State }

func tcpInfo(conn net.Conn) *unix.TCPInfo {
	tcp, ok := unwrap[*net.TCPConn](conn)
	if !ok {
		return &unix.TCPInfo{State: unix.BPF_TCP_ESTABLISHED}
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return &unix.TCPInfo{State: unix.BPF_TCP_CLOSE}
	}
	var info *unix.TCPInfo
	closed := socket.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if closed != nil || err != nil {
		return &unix.TCPInfo{State: unix.BPF_TCP_CLOSE}
	}
	return info
}

// meteredConn is a connection to a destination. It is reset at the byte limit.
type meteredConn struct {
	*ownedConn
	meter *meter
	host  string

	unlimited bool // it leads to a service
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.ownedConn.Read(b)
	if n > 0 {
		if err := c.count(0, n); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (c *meteredConn) Write(b []byte) (int, error) {
	if err := c.count(len(b), 0); err != nil {
		return 0, err
	}
	return c.ownedConn.Write(b)
}

// count leaves the closing to its caller, so that the denial is the first error.
func (c *meteredConn) count(sent, received int) error {
	if c.unlimited {
		c.meter.addUnlimited(fsm.HostTraffic{Host: c.host, SentBytes: int64(sent), ReceivedBytes: int64(received)})
		return nil
	}
	err := c.meter.add(c.host, 0, sent, received)
	if err == nil {
		return nil
	}
	if tcp, ok := unwrap[*net.TCPConn](c); ok {
		_ = tcp.SetLinger(0) // it may be closed already
	}
	return err
}

// NetConn is for unwrap.
func (c *meteredConn) NetConn() net.Conn { return c.ownedConn }
