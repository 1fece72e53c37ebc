package transport_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/poll"
	"holdfast/transport"
	"holdfast/transport/internal/transporttest"
)

// link is a socket whose interface can go down. It hides the methods that would bypass it.
type link struct {
	net.PacketConn
	syscall.Conn
	down atomic.Bool
}

func (l *link) SetReadBuffer(n int) error  { return l.PacketConn.(*net.UDPConn).SetReadBuffer(n) }
func (l *link) SetWriteBuffer(n int) error { return l.PacketConn.(*net.UDPConn).SetWriteBuffer(n) }

func (l *link) WriteTo(b []byte, to net.Addr) (int, error) {
	if l.down.Load() {
		return 0, syscall.ENETUNREACH
	}
	return l.PacketConn.WriteTo(b, to)
}

func (l *link) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		n, from, err := l.PacketConn.ReadFrom(b)
		if err != nil || !l.down.Load() {
			return n, from, err
		}
	}
}

const kindKept, kindPlain byte = 10, 11

// keptPair has a kept stream from a to b, which echoes it.
type keptPair struct {
	cluster *transporttest.Cluster
	a, b    *transporttest.Node
	link    *link // b's
	kept    *transport.Stream
	ended   chan error // of b's streams that are not kept
}

func quickSilence(cfg *transport.Config) {
	cfg.Limits.Idle, cfg.Limits.KeepAlive, cfg.Limits.Upkeep = 500*time.Millisecond, 25*time.Millisecond, 5*time.Millisecond
}

func newKeptPair(t *testing.T, opts ...func(*transport.Config)) *keptPair {
	t.Helper()
	socket, err := net.ListenPacket("udp", transporttest.Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	p := &keptPair{cluster: transporttest.New(t, "blue"), link: &link{PacketConn: socket, Conn: socket.(syscall.Conn)}, ended: make(chan error, 8)}
	p.a = p.cluster.Node(t, opts...)
	p.b = p.cluster.Node(t, append(opts, func(cfg *transport.Config) { cfg.PacketConn = p.link })...)
	p.b.HandleStream(transport.Bulk, kindKept, func(_ context.Context, s *transport.Stream) {
		defer s.Close()
		s.Keep()
		_, _ = io.Copy(s, s)
	})
	p.b.HandleStream(transport.Bulk, kindPlain, func(_ context.Context, s *transport.Stream) {
		defer s.Close()
		_, err := io.Copy(s, s)
		p.ended <- err
	})
	p.b.Start(t)
	p.kept = p.open(t, kindKept)
	p.kept.Keep()
	return p
}

func (p *keptPair) open(t *testing.T, kind byte) *transport.Stream {
	t.Helper()
	s, err := dial(t, p.a, p.b, transport.Bulk).OpenKind(t.Context(), kind)
	if err != nil {
		t.Fatal(err)
	}
	_ = s.SetDeadline(time.Now().Add(transporttest.Patience))
	_, _ = io.WriteString(s, "hello")
	expect(t, s, "hello")
	return s
}

func (p *keptPair) offered() *transport.Conn {
	return p.a.Peek(p.b.Addr().String(), transport.Bulk, p.b.ID)
}

func expect(t *testing.T, r io.Reader, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func TestOnlyKeptStreamsOutlastAnOutage(t *testing.T) {
	t.Parallel()
	p := newKeptPair(t, quickSilence)
	plain := p.open(t, kindPlain)
	p.link.down.Store(true)
	_, _ = io.WriteString(p.kept, "typed meanwhile")
	if _, err := plain.Read(make([]byte, 1)); !errors.Is(err, transport.ErrSilent) {
		t.Errorf("the opener of a stream that is not kept got %v", err)
	}
	if err := receive(t, "the handler's end", p.ended); !errors.Is(err, transport.ErrSilent) {
		t.Errorf("its handler got %v", err)
	}
	if p.offered() != nil || len(p.b.PeerAddrs()) != 0 {
		t.Error("a silent connection is still offered to new requests")
	}
	p.link.down.Store(false)
	expect(t, p.kept, "typed meanwhile")
	p.open(t, kindPlain)
}

func TestSilentConnectionEnds(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *keptPair){
		"with its last kept stream": func(_ *testing.T, p *keptPair) { _ = p.kept.Close() },
		"with the peer's process":   func(_ *testing.T, p *keptPair) { p.b.Crash() },
		"when the peer restarts": func(t *testing.T, p *keptPair) {
			p.b.Crash()
			p.cluster.NodeWithKey(t, p.b.Key, func(cfg *transport.Config) { cfg.Addr = p.b.Addr().String() }).Start(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			signs := make(chan sign, 8)
			p := newKeptPair(t, quickSilence, withEvidence(signs), func(cfg *transport.Config) { cfg.Limits.Outage = time.Hour })
			p.link.down.Store(true)
			poll.True(t, "silence", func() bool { return p.offered() == nil })
			end(t, p)
			receive(t, "the connection's end", p.kept.Conn().Context().Done())
			_ = p.a.Close() // waits for callbacks
			if len(signs) > 0 {
				t.Errorf("evidence from a connection that the peer may have given up: %+v", <-signs)
			}
		})
	}
}

func TestOutageIsBounded(t *testing.T) {
	t.Parallel()
	p := newKeptPair(t, quickSilence, func(cfg *transport.Config) { cfg.Limits.Outage = 2 * time.Second })
	p.link.down.Store(true)
	receive(t, "the connection's end", p.kept.Conn().Context().Done())
}

func TestKeptStreamOutlastsItsConnectionsAge(t *testing.T) {
	for name, end := range map[string]func(*keptPair){
		"until it is closed":     func(p *keptPair) { _ = p.kept.Close() },
		"until the roots change": func(p *keptPair) { p.b.Reauthenticate() },
	} {
		t.Run(name, func(t *testing.T) {
			k := &clock{began: time.Now()}
			p := newKeptPair(t, aging(k))
			for range 4 {
				old := dial(t, p.a, p.b, transport.Bulk)
				k.add(61 * time.Second)
				poll.True(t, "a replacement", func() bool { return p.offered() != old })
			}
			_, _ = io.WriteString(p.kept, "still there")
			expect(t, p.kept, "still there")
			end(p)
			k.add(11 * time.Second)
			receive(t, "the connection's end", p.kept.Conn().Context().Done())
		})
	}
}

func TestKeptConnectionsDoNotLockANodeOut(t *testing.T) {
	k := &clock{began: time.Now()}
	p := newKeptPair(t, aging(k), func(cfg *transport.Config) { cfg.Limits.PerNode = 1 })
	k.add(3 * time.Minute)
	poll.True(t, "a new connection", func() bool {
		k.add(time.Second) // towards the next try
		return p.offered() != nil && p.offered() != p.kept.Conn()
	})
	receive(t, "the old connection's end", p.kept.Conn().Context().Done())
}
