package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// faultyCluster is a real cluster with a CLI. Unlike one from nodetest, it may stay below the newest feature level.
type faultyCluster struct {
	t      *testing.T
	dir    string
	server *node.Node
	init   *node.InitResult
}

func (c *faultyCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *faultyCluster) config(name string) node.Config {
	cfg := node.Defaults()
	cfg.Name, cfg.Listen, cfg.Data = name, "127.0.0.1:0", filepath.Join(c.dir, name)
	cfg.Drain, cfg.StallLimit = node.Duration(100*time.Millisecond), node.Duration(time.Minute)
	return cfg
}

func (c *faultyCluster) holdFile(name string) string {
	return filepath.Join(c.dir, name, "hold-feature-level")
}

// hold makes a node announce the previous feature level, as an older release does.
func (c *faultyCluster) hold(name string) {
	c.must(os.Mkdir(filepath.Join(c.dir, name), 0o700))
	c.must(os.WriteFile(c.holdFile(name), []byte(strconv.Itoa(node.FeatureLevel()-1)), 0o600))
}

func (c *faultyCluster) start(cfg node.Config) *node.Node {
	n, err := node.Start(c.t.Context(), cfg, hclog.NewNullLogger())
	c.must(err)
	c.t.Cleanup(func() { killNode(n) })
	if c.server == nil {
		c.server = n
	}
	c.await(c.init.AdminToken, "State +ready", "nodes", "get", n.ID())
	return n
}

func killNode(n *node.Node) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Shutdown(ctx) // it may have stopped already
}

func (c *faultyCluster) addWorker(name string) *node.Node {
	cfg := c.config(name)
	cfg.CPUMillis = -1 // the workspace belongs on the server
	_, err := node.Join(c.t.Context(), cfg, c.admin("token", "create", "--role", "worker"), []string{c.server.Addr()})
	c.must(err)
	return c.start(cfg)
}

func (c *faultyCluster) run(token string, args ...string) (stdout, stderr string, code int) {
	env := map[string]string{"HOLDFAST_ADDR": c.server.Addr(), "HOLDFAST_CA_PIN": c.init.CAPin, "HOLDFAST_TOKEN": token, "HOME": c.dir}
	var out, errOut bytes.Buffer
	a := &cli.App{In: strings.NewReader("secret key"), Out: &out, Err: &errOut, Env: func(key string) (string, bool) { return env[key], env[key] != "" }}
	code = commands.Run(c.t.Context(), a, args)
	return out.String(), errOut.String(), code
}

func (c *faultyCluster) admin(args ...string) string {
	c.t.Helper()
	stdout, stderr, code := c.run(c.init.AdminToken, args...)
	if code != 0 {
		c.t.Fatalf("%v: exit code %d: %s", args, code, stderr)
	}
	return strings.TrimSpace(stdout)
}

func (c *faultyCluster) await(token, pattern string, args ...string) {
	c.t.Helper()
	want := regexp.MustCompile(pattern)
	nodetest.Eventually(c.t, func() error {
		if stdout, stderr, _ := c.run(token, args...); !want.MatchString(stdout) {
			return fmt.Errorf("%v lacks %q:\n%s%s", args, pattern, stdout, stderr)
		}
		return nil
	})
}

// awaitProblems waits for exactly these problems.
func (c *faultyCluster) awaitProblems(want ...string) {
	c.t.Helper()
	nodetest.Eventually(c.t, func() error {
		var status client.ClusterStatus
		c.must(json.Unmarshal([]byte(c.admin("cluster", "status", "--json")), &status))
		var got []string
		for _, p := range status.Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("problems %+v, want %v", status.Problems, want)
		}
		return nil
	})
}

func (c *faultyCluster) wantCheck(want int) {
	c.t.Helper()
	if stdout, stderr, code := c.run(c.init.AdminToken, "cluster", "status", "--check"); code != want || stderr != "" {
		c.t.Errorf("--check exits with %d, want %d:\n%s%s", code, want, stdout, stderr)
	}
}

func (c *faultyCluster) metrics() string {
	tls, err := client.TLSConfig(c.init.CAPin, nil)
	c.must(err)
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "https://"+c.server.Addr()+"/metrics", nil)
	c.must(err)
	req.Header.Set("Authorization", "Bearer "+c.init.AdminToken)
	resp, err := (&http.Transport{TLSClientConfig: tls, DisableKeepAlives: true}).RoundTrip(req)
	c.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	c.must(err)
	return string(text)
}

// failingS3 is a bucket that can go down.
type failingS3 struct {
	buckettest.Bucket
	down atomic.Bool
}

func (s *failingS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.down.Load() {
		panic(http.ErrAbortHandler) // a closed port could be taken by another test
	}
	s.Bucket.ServeHTTP(w, r)
}

func TestStatusNamesFiveFaults(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("sandboxes need root")
	}
	t.Parallel()
	c := &faultyCluster{t: t}
	var err error
	c.dir, err = os.MkdirTemp("", "hf") // t.TempDir can be too long for a socket's path
	c.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(c.dir) })
	c.hold("alder")
	c.hold("birch")
	c.init, err = node.Init(t.Context(), c.config("alder"))
	c.must(err)
	c.start(c.config("alder"))
	c.addWorker("birch")
	c.await(c.init.AdminToken, fmt.Sprintf("Features +level %d", node.FeatureLevel()-1), "cluster", "status")
	bucket := new(failingS3)
	s3 := httptest.NewServer(bucket)
	defer s3.Close()
	c.admin("secret", "set", "system.s3")
	c.admin("settings", "set", "storage.s3", fmt.Sprintf("{url: %q, bucket: work, region: local, access_key: id, secret: system.s3}", s3.URL))
	c.admin("namespace", "create", "research")
	c.admin("workspace", "create", "--namespace", "research", "notebook")
	c.admin("workspace", "exec", "--namespace", "research", "notebook", "--", "sh", "-c", "head -c 300000 /dev/urandom > data")
	c.admin("workspace", "save", "--namespace", "research", "notebook")
	c.awaitProblems()
	c.wantCheck(cli.ExitOK)
	c.await(c.init.AdminToken, `^No problems\.\n(?s:.*)Files +\S+ KiB in S3\n`, "cluster", "status")

	// A worker holds the level back: the server is upgraded, and birch is not.
	c.must(os.Remove(c.holdFile("alder")))
	c.awaitProblems("level_held")
	c.wantCheck(cli.ExitWarning)
	// A worker is lost.
	killNode(c.addWorker("cedar"))
	// Backups fail, because their key is missing.
	c.admin("settings", "set", "backup.interval", "1h")
	// A workspace cannot be saved, because its namespace's quota is used up.
	c.admin("settings", "set", "storage.quotas", "{research: 1MiB}")
	c.admin("workspace", "exec", "--namespace", "research", "notebook", "--", "sh", "-c", "head -c 3000000 /dev/urandom > more")
	if _, _, code := c.run(c.init.AdminToken, "workspace", "save", "--namespace", "research", "notebook"); code == 0 {
		t.Fatal("a save succeeded beyond the quota")
	}
	// S3 is down. An upload that notices it saves the wait for the next probe.
	bucket.down.Store(true)
	c.admin("run", "--", "head", "-c", "100000", "/dev/urandom")
	c.awaitProblems("bucket_failing", "backup_failing", "worker_lost", "workspace_save_failing", "level_held")
	c.wantCheck(cli.ExitCritical)

	status := c.admin("cluster", "status")
	t.Log("\n" + status)
	wantMatches(t, "the status", status, `^5 problems:`, `CRITICAL +The S3 bucket`, `Cause: `+s3.URL+`: `, `CRITICAL +Scheduled backups fail on server alder`,
		`Cause: .*system.backup-key`, `Cause: .*quota`, `Worker cedar is lost`, `nodes remove cedar`, `Workspace research/notebook has changes that cannot be saved`,
		`workspace save --namespace research notebook`, `Node birch holds the cluster at feature level`, `KiB in S3, which is FAILING`)
	metrics := c.metrics()
	wantMatches(t, "the metrics", metrics, `holdfast_cluster_problem\{code="bucket_failing",severity="critical"\} 1`, `holdfast_cluster_problem\{code="no_leader",.*\} 0`,
		`holdfast_backup_last_success_timestamp_seconds\{kind="state"\} 0`, `holdfast_cluster_tasks\{state="running"\} 1`, `holdfast_cluster_tasks\{state="queued"\} 0`,
		`holdfast_cluster_failure_tolerance 0`, `holdfast_node_disk_free_bytes\{node="birch"\} [1-9]`, `holdfast_workspaces\{phase="running"\} 1`,
		`holdfast_workspace_unsaved_age_seconds\{phase="running"\} (0\.|[1-9])`)
	c.await(c.init.AdminToken, `blob-store`, "alerts", "list")
	c.await(c.init.AdminToken, `failed-saves`, "alerts", "list")

	// Who may not list a namespace's workspaces learns nothing of them.
	confined, stderr, code := c.run(c.admin("token", "create", "--role", "viewer", "--namespace", "default"), "cluster", "status", "--json")
	if code != cli.ExitRefused {
		t.Errorf("a confined viewer gets exit code %d", code)
	}
	monitor, _, _ := c.run(c.admin("token", "create", "--role", "viewer", "--scope", "get-cluster"), "cluster", "status", "--json")
	wantMatches(t, "a monitor's status", monitor, `1 workspace has changes`)
	for _, hidden := range []string{"research", "notebook", strings.TrimPrefix(s3.URL, "http://"), "system.backup-key"} {
		if text := confined + stderr + monitor + metrics; strings.Contains(text, hidden) {
			t.Errorf("%q is disclosed:\n%s%s", hidden, confined, monitor)
		}
	}

	// Each problem ends with its cause.
	c.admin("settings", "unset", "backup.interval")
	c.admin("settings", "unset", "storage.quotas")
	bucket.down.Store(false)
	c.admin("workspace", "save", "--namespace", "research", "notebook")
	c.admin("nodes", "remove", "--yes", "cedar")
	c.must(os.Remove(c.holdFile("birch")))
	c.awaitProblems()
}

func wantMatches(t *testing.T, what, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("%s: no match for %s in:\n%.3000s", what, pattern, text)
		}
	}
}
