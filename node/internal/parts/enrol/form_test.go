package enrol

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/poll"
	"holdfast/node/internal/parts/config"
	"holdfast/node/internal/parts/datadir"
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

func newFormer(t *testing.T, join config.JoinConfig, peer string) *former {
	mux, err := transport.Listen(transport.Config{Addr: "127.0.0.1:0"})
	succeeds(t, err)
	t.Cleanup(func() { _ = mux.Close() })
	f := &former{cfg: testConfig(t, "new"), log: hclog.NewNullLogger(), mux: mux, lookup: net.DefaultResolver.LookupHost}
	f.cfg.Join, f.cfg.Peers = join, []string{peer}
	return f
}

// guards P6
func TestJoinSecrets(t *testing.T) {
	ctx := t.Context()
	servers, workers := newSecretFile(t), newSecretFile(t)
	first := newFormer(t, config.JoinConfig{ServerSecretFile: servers, WorkerSecretFile: workers}, "127.0.0.1:0")
	succeeds(t, first.Found(ctx))
	n := startServer(t, first.cfg)
	joins := func(f *former, want error) datadir.Dir {
		t.Helper()
		poll.Succeeds(t, "the server's decision", func() error {
			if err := f.Join(ctx, n.addr); !errors.Is(err, want) {
				return fmt.Errorf("%v, want %v", err, want)
			}
			return nil
		})
		return datadir.Dir(f.cfg.Data)
	}

	joins(newFormer(t, config.JoinConfig{ServerSecretFile: workers}, n.addr), errWrongSecret)
	if dir := joins(newFormer(t, config.JoinConfig{WorkerSecretFile: workers, Ephemeral: true}, n.addr), nil); !dir.IsWorker() || !dir.IsEphemeral() {
		t.Error("the workers' secret made no ephemeral worker")
	}

	// The server takes a new secret without a restart.
	succeeds(t, os.Rename(servers, servers+".old"))
	succeeds(t, os.Rename(newSecretFile(t), servers))
	joins(newFormer(t, config.JoinConfig{ServerSecretFile: servers + ".old"}, n.addr), errWrongSecret)

	// This one was killed just before it had founded a cluster.
	second := newFormer(t, config.JoinConfig{ServerSecretFile: servers}, "127.0.0.1:0")
	succeeds(t, second.Found(ctx))
	succeeds(t, os.Remove(datadir.Dir(second.cfg.Data).NodeCert()))
	if joins(second, nil).IsWorker() {
		t.Error("the servers' secret made a worker")
	}
	for _, token := range n.state.Tokens() {
		if token.Expires == 0 {
			t.Errorf("the token %q lasts", token.Name)
		}
	}

	// A server without a secret finds the cluster at its peers too.
	third := newFormer(t, config.JoinConfig{}, n.addr).cfg
	poll.Succeeds(t, "a refusal to found", func() error {
		if CheckNoPeerServes(ctx, third) == nil {
			return errors.New("no peer was found")
		}
		return nil
	})
	_, outdated := n.newJoinToken(t, "127.0.0.1:0")
	_, err := Join(ctx, third, outdated, nil)
	succeeds(t, err)
}

func TestFormKeepsTheLogOfANodeThatHasRun(t *testing.T) {
	f := newFormer(t, config.JoinConfig{ServerSecretFile: newSecretFile(t)}, "127.0.0.1:0")
	dir := datadir.Dir(f.cfg.Data)
	succeeds(t, os.MkdirAll(dir.Audit(), 0o700))
	succeeds(t, os.WriteFile(dir.Path("log.db"), []byte("votes"), 0o600))
	err := f.Found(t.Context())
	if log, _ := os.ReadFile(dir.Path("log.db")); err == nil || string(log) != "votes" {
		t.Errorf("%v, and the log has %d bytes", err, len(log))
	}
}

func TestFormRefusesBadSettings(t *testing.T) {
	secret := newSecretFile(t)
	for want, join := range map[string]config.JoinConfig{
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
	if err := newFormer(t, config.JoinConfig{ServerSecretFile: secret}, "shared.test:7700").Found(t.Context()); err == nil {
		t.Error("a cluster was founded behind a single name that may be shared")
	}
}

func TestFailedDiscoveryIsAnObstacle(t *testing.T) {
	f := newFormer(t, config.JoinConfig{ServerSecretFile: newSecretFile(t), Discovery: "servers.test:7700"}, "127.0.0.1:0")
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
	cfg := config.Config{Listen: "0.0.0.0:7700", Advertise: "s1.test:7700"}
	succeeds(t, AwaitOwnName(t.Context(), cfg, hclog.New(&hclog.LoggerOptions{Output: &log}), lookup))
	if !strings.Contains(log.String(), "no such host: s1.test") {
		t.Errorf("it logged %q", &log)
	}
}
