package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// nodeProcessMiB is what the process of a node of size 1 may hold itself. docs/reference/limits.md states it.
const nodeProcessMiB = 512

// tenant is a submitter in a namespace of its own.
type tenant struct {
	*client.Client
	ctx   context.Context
	token string
}

func newTenant(t *testing.T, ctx context.Context, c *cluster.Cluster, namespace, role string) *tenant {
	t.Helper()
	token, err := dial(t, c, c.Nodes[0]).CreateToken(ctx, client.TokenRequest{Role: role, Namespace: namespace})
	loginOK(t, err)
	cl, err := client.New(client.Config{Addrs: []string{c.Nodes[0].Addr}, Token: token.Secret, CAPin: c.CAPin, NoProxy: true})
	loginOK(t, err)
	t.Cleanup(func() { cl.Close() })
	return &tenant{Client: cl, ctx: ctx, token: token.Secret}
}

func (n *tenant) create(name string, diskBytes int64) error {
	spec := &client.TaskSpec{DiskBytes: diskBytes, Resources: client.Resources{MemoryBytes: 256 << 20, CPUMillis: 500}}
	_, err := n.CreateWorkspace(n.ctx, client.WorkspaceRequest{Name: name, Spec: spec})
	return err
}

// run returns an error unless the command succeeds.
func (n *tenant) run(workspace string, command ...string) error {
	r, err := n.ExecWorkspace(n.ctx, workspace, client.ExecRequest{Command: command, Timeout: client.Duration(3 * time.Minute)}, nil)
	if err == nil && r.ExitCode != 0 {
		err = fmt.Errorf("%.60q ended with %d (%s): %s %.300s", command, r.ExitCode, r.Reason, r.Message, r.Stderr)
	}
	return err
}

func (n *tenant) runTask() error {
	task, err := n.Submit(n.ctx, shell("", "seq 100000"))
	if err == nil {
		task, err = n.Wait(n.ctx, task.ID)
	}
	if err != nil {
		return err
	}
	if task.State != "succeeded" || task.Attempt != 1 {
		return errors.New(describe(task))
	}
	return nil
}

// peakMiB returns the most memory that a node's own process has held.
func peakMiB(n *cluster.Node) (mib int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID())) // an ended process has none
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &mib)
	return mib >> 10
}

// capMemory kills a node that goes far beyond its bound, so that a failure spares the machine.
func capMemory(t *testing.T, ctx context.Context, nodes []*cluster.Node) {
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		for _, n := range nodes {
			if peak := peakMiB(n); peak > 3*nodeProcessMiB {
				t.Errorf("node %s was killed at %d MiB", n.Addr, peak)
				_ = n.Kill() // it may have ended
			}
		}
	}
}

// slowTransport reaches a server over HTTP/2, and buffers little of what its caller does not read.
func slowTransport(t *testing.T, server *cluster.Node) *http.Transport {
	ca, err := os.ReadFile(filepath.Join(server.Dir, "ca.crt"))
	loginOK(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "node.holdfast.internal"}, ForceAttemptHTTP2: true,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10},
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}
