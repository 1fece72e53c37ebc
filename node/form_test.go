package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node/auth"
	"holdfast/transport"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSecretFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "secret")
	succeeds(t, os.WriteFile(path, []byte(rand.Text()+rand.Text()), 0o600))
	return path
}

func newFormer(t *testing.T, join JoinConfig, peer string) *former {
	mux, err := transport.Listen(transport.Config{Addr: "127.0.0.1:0"})
	succeeds(t, err)
	t.Cleanup(func() { _ = mux.Close() })
	f := &former{cfg: testConfig(t, "new"), log: hclog.NewNullLogger(), mux: mux, lookup: net.DefaultResolver.LookupHost}
	f.cfg.Join, f.cfg.Peers = join, []string{peer}
	return f
}

// guards P6
func TestJoinSecrets(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	ctx := t.Context()
	servers, workers := newSecretFile(t), newSecretFile(t)
	first := newFormer(t, JoinConfig{ServerSecretFile: servers, WorkerSecretFile: workers}, "127.0.0.1:0")
	succeeds(t, first.Found(ctx))
	succeeds(t, exec.Command("chmod", "-R", "g+rwXs", first.cfg.Data).Run()) // as fsGroup does
	n := startNode(t, first.cfg)
	ready(t, n)
	joins := func(f *former, want error) folder {
		t.Helper()
		until(t, "the server's decision", func() error {
			if err := f.Join(ctx, n.addr); !errors.Is(err, want) {
				return fmt.Errorf("%v, want %v", err, want)
			}
			return nil
		})
		return folder(f.cfg.Data)
	}

	joins(newFormer(t, JoinConfig{ServerSecretFile: workers}, n.addr), errWrongSecret)
	if dir := joins(newFormer(t, JoinConfig{WorkerSecretFile: workers, Ephemeral: true}, n.addr), nil); !dir.isWorker() || !dir.isEphemeral() {
		t.Error("the workers' secret made no ephemeral worker")
	}

	// The server takes a new secret without a restart.
	succeeds(t, os.Rename(servers, servers+".old"))
	succeeds(t, os.Rename(newSecretFile(t), servers))
	joins(newFormer(t, JoinConfig{ServerSecretFile: servers + ".old"}, n.addr), errWrongSecret)

	// This one was killed just before it had founded a cluster.
	second := newFormer(t, JoinConfig{ServerSecretFile: servers}, "127.0.0.1:0")
	succeeds(t, second.Found(ctx))
	succeeds(t, os.Remove(folder(second.cfg.Data).nodeCert()))
	if joins(second, nil).isWorker() {
		t.Error("the servers' secret made a worker")
	}
	for _, token := range n.state.Tokens() {
		if token.Expires == 0 {
			t.Errorf("the token %q lasts", token.Name)
		}
	}

	// A server without a secret finds the cluster at its peers too.
	third := newFormer(t, JoinConfig{}, n.addr).cfg
	until(t, "a refusal to found", func() error {
		if CheckNoPeerServes(ctx, third) == nil {
			return errors.New("no peer was found")
		}
		return nil
	})
	made, err := socketClient(t, n).CreateToken(ctx, client.TokenRequest{Role: "node"})
	succeeds(t, err)
	token, err := auth.ParseJoinToken(made.Secret)
	succeeds(t, err)
	token.Addrs = []string{"127.0.0.1:0"}
	outdated, err := token.Encode()
	succeeds(t, err)
	_, err = Join(ctx, third, outdated, nil)
	succeeds(t, err)
}

func TestFormKeepsTheLogOfANodeThatHasRun(t *testing.T) {
	f := newFormer(t, JoinConfig{ServerSecretFile: newSecretFile(t)}, "127.0.0.1:0")
	dir := folder(f.cfg.Data)
	succeeds(t, os.MkdirAll(dir.audit(), 0o700))
	succeeds(t, os.WriteFile(dir.path("log.db"), []byte("votes"), 0o600))
	err := f.Found(t.Context())
	if log, _ := os.ReadFile(dir.path("log.db")); err == nil || string(log) != "votes" {
		t.Errorf("%v, and the log has %d bytes", err, len(log))
	}
}

func TestFormRefusesBadSettings(t *testing.T) {
	secret := newSecretFile(t)
	for want, join := range map[string]JoinConfig{
		"are the same":   {ServerSecretFile: secret, WorkerSecretFile: secret},
		"absolute path":  {ServerSecretFile: "secret"},
		"no such file":   {WorkerSecretFile: secret + ".absent"},
		"join.discovery": {ServerSecretFile: secret, Discovery: "servers.test"},
		"name in peers":  {WorkerSecretFile: secret, Discovery: "servers.test:7700"},
		"join.ephemeral": {ServerSecretFile: secret, Ephemeral: true},
	} {
		if err := Form(t.Context(), newFormer(t, join, "127.0.0.1:0").cfg); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if err := newFormer(t, JoinConfig{ServerSecretFile: secret}, "shared.test:7700").Found(t.Context()); err == nil {
		t.Error("a cluster was founded behind a single name that may be shared")
	}
}

func TestFailedDiscoveryIsAnObstacle(t *testing.T) {
	f := newFormer(t, JoinConfig{ServerSecretFile: newSecretFile(t), Discovery: "servers.test:7700"}, "127.0.0.1:0")
	failure := errors.New("no such host")
	f.lookup = func(context.Context, string) ([]string, error) { return nil, failure }
	survey := f.Survey(t.Context())
	if len(survey) != 2 || !survey[1].Discovered || !errors.Is(survey[1].Err, failure) {
		t.Errorf("%+v", survey)
	}
}

func TestNodeWaitsForItsOwnName(t *testing.T) {
	var log strings.Builder
	lookup := func(_ context.Context, host string) ([]string, error) {
		if log.Len() == 0 {
			return nil, errors.New("no such host: " + host)
		}
		return []string{"127.0.0.1"}, nil
	}
	cfg := Config{Listen: "0.0.0.0:7700", Advertise: "s1.test:7700"}
	succeeds(t, awaitOwnName(t.Context(), cfg, hclog.New(&hclog.LoggerOptions{Output: &log}), lookup))
	if !strings.Contains(log.String(), "no such host: s1.test") {
		t.Errorf("it logged %q", &log)
	}
}
