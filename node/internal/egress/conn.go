package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"holdfast/client"
	"holdfast/node/internal/share"
)

// listen serves the HTTP proxy's port until the proxy closes.
func (p *proxy) listen(l net.Listener) {
	context.AfterFunc(p.ctx, func() { l.Close() })
	p.loops.Go(func() {
		p.accept(l, func(conn *ownedConn) { p.serve(conn) }, func(conn net.Conn, why error) {
			fmt.Fprintf(conn, "HTTP/1.1 429 Too Many Requests\r\nConnection: close\r\n\r\nholdfast: %v\n", why)
		})
	})
}

// accept passes on a listener's connections within the limits. It closes the others after refuse.
func (p *proxy) accept(l net.Listener, serve func(*ownedConn), refuse func(net.Conn, error)) {
	for p.pace.Wait(p.ctx) == nil {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // out of descriptors
		}
		release, err := p.admit()
		if err != nil {
			refuse(conn, err)
			conn.Close()
			continue
		}
		serve(p.own(conn, release))
	}
}

// admit counts one more connection against the attempt's limit and its namespace's share.
func (p *proxy) admit() (release func(), err error) {
	if p.connections.Add(1) > p.maxConnections {
		p.connections.Add(-1)
		return nil, p.meter.deny(client.OtherHosts, client.DeniedConnectionLimit)
	}
	leavePool, err := p.pool.TryTake(share.Claim{Namespace: p.namespace, Lasting: true})
	if err != nil {
		p.connections.Add(-1)
		return nil, p.meter.deny(client.OtherHosts, client.DeniedNodeBusy)
	}
	return func() {
		leavePool()
		p.connections.Add(-1)
	}, nil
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

// ownedConn is closed with its proxy at the latest.
type ownedConn struct {
	net.Conn
	release func()
}

func (p *proxy) own(conn net.Conn, closed func()) *ownedConn {
	stop := context.AfterFunc(p.ctx, func() { conn.Close() })
	return &ownedConn{conn, sync.OnceFunc(func() {
		stop()
		closed()
	})}
}

func (c *ownedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

func (c *ownedConn) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return conn.Close()
}

// meteredConn is a connection to a destination. It fails at the byte limit.
type meteredConn struct {
	*ownedConn
	meter *meter
	host  string
}

func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		if err := c.meter.add(c.host, 0, 0, n); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (c *meteredConn) Write(b []byte) (int, error) {
	if err := c.meter.add(c.host, 0, len(b), 0); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
