package transport_test

import (
	"context"
	"io"
	"testing"
	"time"

	"holdfast/client/poll"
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
