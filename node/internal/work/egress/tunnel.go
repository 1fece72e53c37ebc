package egress

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/work/links"
)

const (
	tlsHandshakeRecord = 22
	tlsMajorVersion    = 3
	uploadBuffer       = 32 << 10
	downloadBuffer     = 256 << 10
)

// tunnelConn is the task's side of an established CONNECT.
type tunnelConn struct {
	net.Conn
	reader io.Reader // starts with what was read ahead
	target outbound.Pattern
}

func (c *tunnelConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// NetConn is for unwrap.
func (c *tunnelConn) NetConn() net.Conn { return c.Conn }

func (p *proxy) connect(w http.ResponseWriter, r *http.Request, target outbound.Pattern) {
	upstream, err := p.openTunnel(target)
	if err != nil {
		writeError(w, r, err)
		return
	}
	if conn := establish(w, r, target); conn != nil {
		p.relay(conn, upstream)
	} else if upstream != nil {
		upstream.reset()
	}
}

// servesHTTP reports whether the HTTP server checks and forwards a target's requests one by
// one: those for a credential's host, and plain HTTP with its Host headers.
func (p *proxy) servesHTTP(target outbound.Pattern) bool {
	return p.injectorOf(target) != nil || target.Port == 80 && !p.namesService(target.Host)
}

// openTunnel connects to a target. It returns nil after servesHTTP.
func (p *proxy) openTunnel(target outbound.Pattern) (*meteredConn, error) {
	if p.servesHTTP(target) {
		return nil, nil
	}
	return p.dial(p.ctx, p.dialer, target.String())
}

// relay joins the task's connection to what openTunnel returned, and takes over both.
func (p *proxy) relay(conn *tunnelConn, upstream *meteredConn) {
	switch {
	case upstream != nil:
		p.tunnel(conn, upstream)
	case p.injectorOf(conn.target) != nil:
		p.serve(tls.Server(conn, p.serverTLS))
	default:
		p.serve(conn)
	}
}

// establish accepts a CONNECT. It returns nil if it has reported an error instead.
func establish(w http.ResponseWriter, r *http.Request, target outbound.Pattern) *tunnelConn {
	raw, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		writeError(w, r, err)
		return nil
	}
	ahead := io.LimitReader(buffered, int64(buffered.Reader.Buffered()))
	conn := &tunnelConn{raw, io.MultiReader(ahead, raw), target}
	_, _ = io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\n") // a failure recurs on reading
	return conn
}

// tunnel copies both ways until both end, and passes on half-closes and resets. It closes
// both connections, each of which must have an ownedConn.
func (p *proxy) tunnel(conn *tunnelConn, upstream net.Conn) {
	task, _ := unwrap[*ownedConn](conn)
	server, _ := unwrap[*ownedConn](upstream)
	defer task.Close()
	defer server.Close()
	task.ticket.exchange.leadsTo(conn.target)
	copyUp, copyDown := copierWith(uploadBuffer), copierWith(downloadBuffer)
	task.ticket.sender.leadsTo(upstream)
	link, overLink := unwrap[*links.Conn](upstream)
	if overLink {
		copyUp, copyDown = link.Copy, link.Copy
	}
	var download sync.WaitGroup
	var downloadErr error
	download.Go(func() { // at once, because in some protocols the server speaks first
		downloadErr = copyDown(conn, upstream)
		passOnEnd(task, server, downloadErr)
		if downloadErr == nil {
			p.slots.retire(task)
		}
		if downloadErr == nil && overLink {
			link.AwaitClose()
		}
	})
	opening, err := p.readOpening(conn)
	if err == nil {
		err = copyUp(upstream, io.MultiReader(opening, conn))
	}
	passOnEnd(server, task, err)
	task.ticket.sender.markSent()
	download.Wait()
	if err != nil || downloadErr != nil {
		task.reset()
		server.reset()
		return
	}
	p.flush(task)
}

func copierWith(bufferBytes int) func(io.Writer, io.Reader) error {
	return func(to io.Writer, from io.Reader) error {
		_, err := io.CopyBuffer(to, from, make([]byte, bufferBytes))
		return err
	}
}

// passOnEnd acts on the outcome of the copy in one direction.
func passOnEnd(to, from *ownedConn, err error) {
	failed, _ := errors.AsType[*net.OpError](err)
	switch {
	case err == nil:
		_ = to.CloseWrite() // if its peer is gone, the other direction finds out
	case failed != nil && failed.Op == "write" && !isConnected(to):
		// What its peer sent last may say why it left. The other direction passes that on,
		// and then the end.
		_ = from.SetWriteDeadline(time.Now().Add(drainTimeout))
	default:
		to.reset()
		from.reset()
	}
}

var errHelloRead = errors.New("the ClientHello has been read")

// readOpening returns the task's first bytes. If they are TLS, as they must be on
// port 443, they must name no host but the target: one address may serve many.
func (p *proxy) readOpening(conn *tunnelConn) (io.Reader, error) {
	seen := new(bytes.Buffer)
	if p.namesService(conn.target.Host) { // the port is one server's, whatever name it is asked for
		return seen, nil
	}
	if _, err := io.CopyN(seen, conn, 1); err != nil {
		return seen, nil // the copy meets the same error or EOF
	}
	if conn.target.Port != 443 && !startsTLS(conn, seen) {
		return seen, nil
	}
	if task, ok := unwrap[*ownedConn](conn); ok {
		task.ticket.exchange.usesTLS()
	}
	agrees := false
	hello := io.MultiReader(bytes.NewReader(bytes.Clone(seen.Bytes())), io.TeeReader(io.LimitReader(conn, maxHeaderBytes), seen))
	_ = tls.Server(muteConn{&tunnelConn{Conn: conn, reader: hello}}, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			agrees = namesTarget(h, conn.target)
			return nil, errHelloRead
		},
	}).Handshake()
	if !agrees {
		return nil, p.meter.deny(conn.target.String(), client.DeniedMismatch)
	}
	return seen, nil
}

// startsTLS reads a second byte if the first is that of TLS: binary protocols such as
// MongoDB's start with a length, which can be anything.
func startsTLS(conn io.Reader, seen *bytes.Buffer) bool {
	if seen.Bytes()[0] != tlsHandshakeRecord {
		return false
	}
	_, err := io.CopyN(seen, conn, 1)
	return err == nil && seen.Bytes()[1] == tlsMajorVersion
}

func namesTarget(hello *tls.ClientHelloInfo, target outbound.Pattern) bool {
	name := hello.ServerName // equal lengths rule out non-ASCII case folding
	return len(name) == len(target.Host) && strings.EqualFold(name, target.Host) || name == ""
}

// muteConn lets crypto/tls parse a ClientHello without replying to it.
type muteConn struct{ net.Conn }

func (muteConn) Write(b []byte) (int, error) { return len(b), nil }
