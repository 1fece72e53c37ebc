package nodetest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"holdfast/client"
	"holdfast/node"
)

// OnWorkers is the constraint of a task that must run on a worker-only node.
func OnWorkers() []client.Constraint { return []client.Constraint{{Key: "worker-only", Op: "exists"}} }

// StartWorker adds a worker-only node to the cluster of a server until the test
// ends. The worker's clients reach the cluster through its relay.
func StartWorker(t testing.TB, server *Node, configure ...func(*node.Config)) *Node {
	t.Helper()
	return startWorker(t, server, client.TokenRequest{Role: "worker"}, configure)
}

// StartEphemeralWorker is StartWorker with an ephemeral token. Shutdown makes the worker leave, and Stop does not.
func StartEphemeralWorker(t testing.TB, server *Node, configure ...func(*node.Config)) *Node {
	t.Helper()
	return startWorker(t, server, client.TokenRequest{Role: "worker", Ephemeral: true}, configure)
}

func startWorker(t testing.TB, server *Node, req client.TokenRequest, configure []func(*node.Config)) *Node {
	t.Helper()
	token, err := server.Admin.CreateToken(t.Context(), req)
	must(t, err)
	dir, err := os.MkdirTemp("", "hf")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	cfg := node.Defaults()
	cfg.Name, cfg.Data, cfg.Listen = fmt.Sprint("w-", filepath.Base(dir)), dir, "127.0.0.1:0"
	cfg.Drain, cfg.Lease = server.Config.Drain, server.Config.Lease
	for _, change := range configure {
		change(&cfg)
	}
	_, err = node.Join(t.Context(), cfg, token.Secret, []string{server.Addr()})
	must(t, err)
	n := &Node{Config: cfg, CAPin: server.CAPin, AdminToken: server.AdminToken}
	n.start(t)
	return n
}
