package featuretest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/consensus/storage"
	"holdfast/internal/unixsock"
	"holdfast/node"
	"holdfast/node/nodetest"
)

func workersMust(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func workersSpec(script string) client.TaskSpec {
	return client.TaskSpec{Command: []string{"sh", "-c", script}, Constraints: nodetest.OnWorkers()}
}

// workersRun follows a task's output from before it starts, and returns the task's ID.
func workersRun(t *testing.T, c *client.Client, spec client.TaskSpec, want string) string {
	t.Helper()
	task, err := c.Submit(t.Context(), spec)
	workersMust(t, err)
	workersExpect(t, c, task.ID, want)
	return task.ID
}

func workersExpect(t *testing.T, c *client.Client, id, want string) {
	t.Helper()
	r, err := c.Output(t.Context(), id, client.OutputOptions{Follow: true})
	workersMust(t, err)
	defer func() { _ = r.Close() }()
	got, err := io.ReadAll(r)
	workersMust(t, err)
	task, err := c.Wait(t.Context(), id)
	workersMust(t, err)
	if string(got) != want || task.State != "succeeded" {
		t.Fatalf("output %q, want %q, of %+v: %+v", got, want, task, task.Result)
	}
}

func TestWorkerOnlyNode(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, server := t.Context(), nodetest.Start(t, 1)[0]
	w := nodetest.StartWorker(t, server)

	// Secrets, logs and kept directories, all through the worker's relay.
	_, err := w.Admin.SetSecret(ctx, "key", client.SecretValue{Value: "hunter2"})
	workersMust(t, err)
	spec := workersSpec("tee /scratch/copy < /run/secrets/key; echo $HOLDFAST_NODE")
	spec.UseSecrets, spec.Scratch = []client.SecretRef{{Name: "key"}}, &client.Scratch{Keep: true}
	output := "hunter2" + w.ID() + "\n"
	first := workersRun(t, w.Admin, spec, output)
	kept, err := w.Admin.Files(ctx, first, 0)
	workersMust(t, err)
	if archive, err := io.ReadAll(kept); err != nil || !strings.Contains(string(archive), "hunter2") {
		t.Errorf("kept directory of %d bytes: %v", len(archive), err)
	}
	workersMust(t, kept.Close())
	if name := w.Open(t, "GET", "/healthz", "", "").TLS.PeerCertificates[0].Subject.CommonName; name != server.ID() {
		t.Errorf("TLS ends at node %s, want the server", name)
	}
	fast, err := client.NewFast(client.Config{Addrs: []string{w.Addr()}, Token: w.AdminToken, CAPin: w.CAPin})
	workersMust(t, err)
	submitted, err := fast.Submit(ctx, []client.TaskSpec{workersSpec("true")})
	fast.Close()
	workersMust(t, err)
	workersExpect(t, w.Admin, submitted.ID(0), "")

	local, err := client.New(client.Config{UnixSocket: w.Socket()})
	workersMust(t, err)
	defer local.Close()
	if _, err := local.Nodes(ctx); err == nil || !strings.Contains(err.Error(), "no cluster rights") {
		t.Errorf("the worker's socket: %v", err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return unixsock.Dial(ctx, w.Socket()) }
	health, err := (&http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}).Get("http://localhost/healthz")
	workersMust(t, err)
	health.Body.Close()
	if health.Header.Get("X-Frame-Options") != "DENY" {
		t.Errorf("the worker's socket sends no security headers: %v", health.Header)
	}
	if _, err := node.Start(ctx, w.Config, hclog.NewNullLogger()); !errors.Is(err, storage.ErrInUse) {
		t.Errorf("a second start: %v", err)
	}

	// It restarts sealed, at another address and under a new CA, with its logs.
	keyFile := filepath.Join(t.TempDir(), "seal")
	workersMust(t, os.WriteFile(keyFile, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	workersMust(t, node.EnableSeal(ctx, w.Config, node.SealOptions{KeyFile: keyFile, SaveRecoveryKey: func(string) error { return nil }}))
	admin, err := client.New(client.Config{UnixSocket: server.Socket()})
	workersMust(t, err)
	defer admin.Close()
	ca, err := admin.RotateCA(ctx)
	workersMust(t, err)
	nodetest.Eventually(t, func() error {
		status, err := admin.CA(ctx)
		if err == nil && status.Phase != "ready" {
			err = fmt.Errorf("CA status %+v", status)
		}
		return err
	})
	_, err = admin.RetireCA(ctx)
	workersMust(t, err)
	w.CAPin, w.Config.Listen = ca.Next.Pin, "127.0.0.1:0"
	w.Restart(t)
	nodetest.Eventually(t, func() error {
		self, err := admin.Node(ctx, w.ID())
		if err == nil && (self.Addr != w.Addr() || self.Role != "worker") {
			err = fmt.Errorf("node %+v", self)
		}
		return err
	})
	workersExpect(t, w.Admin, first, output)

	_, err = admin.Drain(ctx, w.ID(), client.DrainRequest{Drain: true})
	workersMust(t, err)
	held, err := admin.Submit(ctx, workersSpec("echo late"))
	workersMust(t, err)
	workersRun(t, admin, client.TaskSpec{Command: []string{"true"}}, "") // the scheduler has looked
	if held, err = admin.Get(ctx, held.ID); err != nil || held.State != "queued" {
		t.Fatalf("with the worker drained: %+v, %v", held, err)
	}
	_, err = admin.Drain(ctx, w.ID(), client.DrainRequest{})
	workersMust(t, err)
	workersExpect(t, admin, held.ID, "late\n")

	workersMust(t, admin.RemoveNode(ctx, w.ID()))
	nodetest.Eventually(t, func() error {
		if !errors.Is(w.Cause(), node.ErrRemoved) {
			return fmt.Errorf("the removed worker's cause is %v", w.Cause())
		}
		return nil
	})
}

// guards P5
func TestWorkerOnlyNodeSurvivesFailover(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, servers := t.Context(), nodetest.Start(t, 3)
	w := nodetest.StartWorker(t, servers[1])
	long, err := w.Admin.Submit(ctx, workersSpec("echo; sleep 600"))
	workersMust(t, err)
	r, err := w.Admin.Output(ctx, long.ID, client.OutputOptions{Follow: true})
	workersMust(t, err)
	_, err = io.ReadFull(r, make([]byte, 1))
	workersMust(t, errors.Join(err, r.Close()))

	status, err := w.Admin.Cluster(ctx)
	workersMust(t, err)
	servers[slices.IndexFunc(servers, func(n *nodetest.Node) bool { return n.ID() == status.Leader })].Stop(t)
	workersRun(t, w.Admin, workersSpec("echo after"), "after\n")
	if long, err = w.Admin.Get(ctx, long.ID); err != nil || long.State != "running" || long.Attempt != 1 {
		t.Fatalf("after the failover: %+v, %v", long, err)
	}
}
