package transport_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"holdfast/internal/poll"
	"holdfast/transport"
	"holdfast/transport/internal/transporttest"
	"holdfast/transport/pki"
)

func TestServerCallsAWorkerOverItsConnection(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const kind = 7
	ctx, cluster := t.Context(), transporttest.New(t, "callers")
	server := cluster.Node(t)
	server.HandleStream(transport.RPC, kind, func(context.Context, *transport.Stream) {})
	server.Start(t)
	connect := func(worker bool) *transporttest.Node {
		n := cluster.Node(t, func(c *transport.Config) { c.ServeDialled = true })
		csr, err := pki.NewCSR(n.Key)
		check(err)
		der, err := cluster.CA.SignNode(csr, pki.SignRequest{ClusterID: cluster.ID, Now: time.Now(), TTL: time.Hour, Worker: worker})
		check(err)
		cert, err := pki.TLSCertificate(der, n.Key, cluster.CA.Cert())
		check(err)
		n.Cert.Set(cert)
		_, err = n.Dial(ctx, server.Addr().String(), transport.RPC, server.ID)
		check(err)
		return n
	}
	if server.FromWorker(connect(false).ID, transport.RPC) != nil {
		t.Error("a server's connection passes for a worker's")
	}
	worker := connect(true)
	if server.FromWorker(worker.ID, transport.Bulk) != nil {
		t.Error("an RPC connection passes for one of class Bulk")
	}
	conn := server.FromWorker(worker.ID, transport.RPC)
	if conn == nil {
		t.Fatal("the worker's connection is not found")
	}
	s, err := conn.OpenKind(ctx, kind)
	check(err)

	// A worker dials before it has handlers.
	worker.HandleStream(transport.RPC, kind, func(_ context.Context, s *transport.Stream) {
		_, _ = io.WriteString(s, "hello")
		_ = s.Close()
	})
	worker.Start(t)
	if got, err := io.ReadAll(s); string(got) != "hello" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	check(worker.Close())
	poll.True(t, "the connection's end", func() bool { return server.FromWorker(worker.ID, transport.RPC) == nil })
}

// The name leads to a socket that does not respond, as an old address from a cache does.
func TestDialFollowsANodeThatHasMoved(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), transporttest.New(t, "moved")
	old, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	name := fmt.Sprintf("localhost:%d", old.LocalAddr().(*net.UDPAddr).Port)
	start := func() *transporttest.Node {
		n := cluster.Node(t, func(c *transport.Config) { c.Limits.Handshake = 2 * time.Second })
		n.HandleStream(transport.RPC, 7, func(context.Context, *transport.Stream) {})
		return n.Start(t)
	}
	moved, dialler := start(), start()
	if _, err := moved.Dial(ctx, dialler.Addr().String(), transport.RPC, dialler.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := dialler.Dial(ctx, old.LocalAddr().String(), transport.RPC, moved.ID); err == nil {
		t.Error("a dial of an IP address went elsewhere")
	}
	conn, err := dialler.Dial(ctx, name, transport.RPC, moved.ID)
	if err != nil || conn.PeerNodeID() != moved.ID {
		t.Fatalf("the dial by name: %v", err)
	}
	if dialler.Peek(name, transport.RPC, moved.ID) != conn {
		t.Error("the connection is not shared under its name")
	}
}
