package links

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/poll"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/lib/workgroup"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// anyPeer is TLS without a cluster. Package transport tests who is accepted.
type anyPeer struct{ config *tls.Config }

func newAnyPeer() anyPeer {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour)}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(der)))
	return anyPeer{&tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: roots, ServerName: "node",
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}}
}

func (a anyPeer) DialLink(ctx context.Context, conn net.Conn, _ string) (*tls.Conn, error) {
	c := tls.Client(conn, a.config)
	return c, c.HandshakeContext(ctx)
}

func (a anyPeer) AcceptLink(ctx context.Context, conn net.Conn) (*tls.Conn, string, error) {
	c := tls.Server(conn, a.config)
	return c, "peer", c.HandshakeContext(ctx)
}

// newService has capacity for two incoming connections of one namespace.
func newService(t *testing.T) *Service {
	work := workgroup.New()
	t.Cleanup(work.Close)
	return &Service{
		Auth: newAnyPeer(), work: work, grants: newGrantTable(work),
		incoming: share.NewPool("connections", 3), buffers: share.NewPool("bytes", bufferBytes),
	}
}

func tcpPair(t *testing.T) (near, far *net.TCPConn) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	near, far = must(net.Dial("tcp", l.Addr().String())).(*net.TCPConn), must(l.Accept()).(*net.TCPConn)
	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	return near, far
}

// windowedPair is over a stream without buffers, on which a write ends only once it has been read.
func windowedPair(s *Service) (near, far *windowed) {
	one, other := net.Pipe()
	near, far = newWindowed(one), newWindowed(other)
	s.work.Go(func() { near.run(s.work.Context()) })
	s.work.Go(func() { far.run(s.work.Context()) })
	return near, far
}

// path is a user's connection through a link to a server.
type path struct {
	user   *Conn
	server *net.TCPConn
	port   *Conn
	joined chan struct{} // closed when the target's node has let go
}

// resetOnClose is the part of sessions.Port that a link relies on.
type resetOnClose struct {
	*net.TCPConn
	ended sync.Once
}

func (c *resetOnClose) CloseWrite() error {
	c.ended.Do(func() {})
	return c.TCPConn.CloseWrite()
}

func (c *resetOnClose) Close() error {
	c.ended.Do(func() { _ = c.SetLinger(0) })
	return c.TCPConn.Close()
}

func onBothCarriers(t *testing.T, test func(*testing.T, path)) {
	for _, name := range []string{"direct", "relayed"} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			var near, far net.Conn
			if name == "direct" {
				near, far = tcpPair(t)
			} else {
				near, far = windowedPair(s)
			}
			port, server := tcpPair(t)
			p := path{server: server, port: s.newConn(&resetOnClose{TCPConn: port}, "a"), joined: make(chan struct{})}
			go func() {
				defer close(p.joined)
				if l, _, err := acceptLink(t.Context(), s.Auth, far); err == nil {
					join(l, p.port)
				}
			}()
			p.user = s.newConn(must(dialLink(t.Context(), s.Auth, near, "")), "a")
			test(t, p)
			p.user.Close()
			<-p.joined
			if used := s.buffers.Used(); used != 0 {
				t.Errorf("%d bytes of buffers are still charged", used)
			}
		})
	}
}

func wantRest(t *testing.T, who string, r io.Reader, want []byte, wantErr error) {
	t.Helper()
	var got bytes.Buffer
	_, err := io.CopyBuffer(struct{ io.Writer }{&got}, struct{ io.Reader }{r}, make([]byte, largeBuffer))
	if !bytes.Equal(got.Bytes(), want) || !errors.Is(err, wantErr) {
		t.Errorf("the %s read %d bytes and %v, want %d and %v", who, got.Len(), err, len(want), wantErr)
	}
}

func TestEachDirectionEndsByItself(t *testing.T) {
	data := make([]byte, 5*windowBytes+7)
	must(rand.Read(data))
	send := func(to stream) {
		must(to.Write(data))
		_ = to.CloseWrite()
	}
	onBothCarriers(t, func(t *testing.T, p path) {
		go send(p.user)
		wantRest(t, "server", p.server, data, nil)
		go send(p.server)
		wantRest(t, "user", p.user, data, nil)
	})
	onBothCarriers(t, func(t *testing.T, p path) {
		go send(p.server)
		wantRest(t, "user", p.user, data, nil)
		go func() {
			send(p.user)
			p.user.Close() // what is on its way must still arrive
		}()
		wantRest(t, "server", p.server, data, nil)
	})
}

func TestBrokenConnectionIsNoEnd(t *testing.T) {
	exchange := func(from io.Writer, to io.Reader) {
		must(from.Write([]byte("part")))
		must(io.ReadFull(to, make([]byte, 4)))
	}
	for name, test := range map[string]func(*testing.T, path){
		"the user is reset": func(t *testing.T, p path) {
			exchange(p.user, p.server)
			p.user.Close()
			wantRest(t, "server", p.server, nil, syscall.ECONNRESET)
		},
		"the server resets after its last words": func(t *testing.T, p path) {
			exchange(p.user, p.server)
			must(p.server.Write([]byte("too many clients")))
			_ = p.server.SetLinger(0)
			p.server.Close()
			wantRest(t, "user", p.user, []byte("too many clients"), syscall.ECONNRESET)
		},
		"the grant ends": func(t *testing.T, p path) {
			exchange(p.server, p.user)
			p.port.cut("why")
			wantRest(t, "user", p.user, nil, syscall.ECONNRESET)
			wantRest(t, "server", p.server, nil, syscall.ECONNRESET)
		},
		"the user leaves a silent server after a half-close": func(t *testing.T, p path) {
			_ = p.user.CloseWrite()
			wantRest(t, "server", p.server, nil, nil) // and its node must let go
		},
	} {
		t.Run(name, func(t *testing.T) { onBothCarriers(t, test) })
	}
}

// guards P10
func TestUnreadDataLeavesTheStreamFree(t *testing.T) {
	near, far := windowedPair(newService(t))
	written := make(chan int)
	go func() {
		n, _ := near.Write(make([]byte, 2*windowBytes))
		written <- n
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for buffered := 0; buffered <= windowBytes-segmentBytes; {
		far.mu.Lock()
		buffered = far.unread.Len()
		far.mu.Unlock()
		if err := (poll.Pace{Min: time.Millisecond, Max: time.Millisecond}).Sleep(ctx, 0); err != nil {
			t.Fatalf("only %d bytes were taken from the stream", buffered)
		}
	}
	must(far.Write([]byte("x")))
	must(near.Read(make([]byte, 1)))
	far.Close() // it arrives although nobody reads
	if n := <-written; n > windowBytes {
		t.Errorf("%d bytes were sent to a program that does not read", n)
	}
}

// guards P10
func TestSenderBeyondTheWindowIsDropped(t *testing.T) {
	one, other := net.Pipe()
	w := newWindowed(one)
	go func() {
		for range 2 * windowBytes / segmentBytes {
			_ = rpc.WriteFrame(other, segment{Data: make([]byte, segmentBytes)})
		}
		other.Close()
	}()
	w.run(t.Context())
	if !errors.Is(w.err, errWindowExceeded) {
		t.Errorf("it ended with %v", w.err)
	}
}
