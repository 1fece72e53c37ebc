package transport_test

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"holdfast/internal/poll"
	"holdfast/transport"
	"holdfast/transport/faults"
	"holdfast/transport/internal/transporttest"
)

// Without a reader there is no window update, so a write that completes has needed no round trip for one.
func TestChunkFitsTheFirstWindowInBothDirections(t *testing.T) {
	t.Parallel()
	chunk := make([]byte, 4_000_000)
	cluster := transporttest.New(t, "blue")
	a, b := cluster.Node(t), cluster.Node(t)
	responded := make(chan error, 1)
	b.HandleStream(transport.RPC, kindPlain, func(_ context.Context, s *transport.Stream) {
		defer s.Close()
		_, _ = io.Copy(s, s)
	})
	b.HandleStream(transport.Bulk, kindPlain, func(ctx context.Context, s *transport.Stream) {
		defer s.Close()
		_, err := s.Write(chunk)
		responded <- err
		<-ctx.Done()
	})
	b.Start(t)
	open := func(class transport.Class) *transport.Stream {
		s, err := dial(t, a, b, class).OpenKind(t.Context(), kindPlain)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		_ = s.SetDeadline(time.Now().Add(transporttest.Patience))
		return s
	}
	first := open(transport.RPC)
	_, _ = io.WriteString(first, "hello")
	expect(t, first, "hello")

	if _, err := open(transport.Bulk).Write(chunk); err != nil {
		t.Errorf("towards the listener: %v", err)
	}
	if err := receive(t, "the response", responded); err != nil {
		t.Errorf("towards the dialler: %v", err)
	}
}

func TestBulkConnectionIsReplacedWhenItsPathGetsLonger(t *testing.T) {
	t.Parallel()
	socket, err := net.ListenPacket("udp", transporttest.Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	path := faults.New(1, time.Now)
	often := func(cfg *transport.Config) {
		cfg.Limits.KeepAlive, cfg.Limits.Upkeep = 25*time.Millisecond, 5*time.Millisecond
		cfg.Limits.Drain = 50 * time.Millisecond
	}
	cluster := transporttest.New(t, "blue")
	a, b := cluster.Node(t, often, func(cfg *transport.Config) { cfg.PacketConn = path.Wrap(socket) }), cluster.Node(t, often)
	for _, class := range []transport.Class{transport.RPC, transport.Bulk} {
		b.HandleStream(class, kindPlain, func(_ context.Context, s *transport.Stream) {
			defer s.Close()
			_, _ = io.Copy(s, s)
		})
	}
	b.Start(t)
	calls, bulk := dial(t, a, b, transport.RPC), dial(t, a, b, transport.Bulk)
	session, err := bulk.OpenKind(t.Context(), kindPlain)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	// Keep-alives alone may measure nothing for a minute: after a slow handshake, the listener's come first.
	roundTrip := func() time.Duration {
		began := time.Now()
		_, _ = io.WriteString(session, "ping")
		expect(t, session, "ping")
		return time.Since(began)
	}
	poll.True(t, "a short round trip", func() bool { return roundTrip() < 50*time.Millisecond })
	path.Set(faults.Everyone, faults.Out, faults.Rule{Delay: 200 * time.Millisecond})
	poll.True(t, "a new connection", func() bool {
		roundTrip()
		return dial(t, a, b, transport.Bulk) != bulk
	})
	if dial(t, a, b, transport.RPC) != calls {
		t.Error("a connection of another class was replaced")
	}
	roundTrip() // takes longer than Drain
	_ = session.Close()
	poll.True(t, "the end of the old connection", func() bool { return !bulk.Alive() })
}
