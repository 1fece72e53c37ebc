package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

// floorLevel is the feature level of the previous release, the only one that runs beside this build.
const floorLevel = 14

// releasedCluster starts on a released version. A node that is marked as upgraded starts on this build.
type releasedCluster struct {
	*cluster.Cluster
	upgraded map[*cluster.Node]bool
}

func startReleased(t *testing.T, ctx context.Context, binary string, opt cluster.Options) *releasedCluster {
	t.Helper()
	c := &releasedCluster{upgraded: map[*cluster.Node]bool{}}
	opt.Wrap = func(i int, cmd *exec.Cmd) {
		cmd.Env = append([]string{"HOLDFAST_LABELS=index=" + strconv.Itoa(i)}, cmd.Env...) // Node.Env overrides it
		if c.Cluster == nil || i == len(c.Nodes) || !c.upgraded[c.Nodes[i]] {
			cmd.Path = binary
		}
	}
	c.Cluster = start(t, ctx, opt)
	return c
}

// eachRelease runs a test in a private network for each released version that .ci/baseline
// lists, which is named by its feature level.
func eachRelease(t *testing.T, test func(t *testing.T, released string, level int)) {
	eachReleaseFrom(t, 1, test)
}

// eachReleaseFrom is eachRelease for what the release of one level added.
func eachReleaseFrom(t *testing.T, first int, test func(t *testing.T, released string, level int)) {
	t.Parallel()
	levels, err := exec.CommandContext(t.Context(), "../../.ci/baseline", "levels").Output()
	if err != nil {
		t.Fatalf("list the released versions: %v", err)
	}
	for word := range strings.FieldsSeq(string(levels)) {
		level, err := strconv.Atoi(word)
		if err != nil {
			t.Fatal(err)
		}
		if level < first {
			continue
		}
		t.Run("level"+strconv.Itoa(level), func(t *testing.T) {
			t.Parallel()
			if released := releasedBinary(t, level); inPrivateNetwork(t) {
				test(t, released, level)
			}
		})
	}
}

// releasedBinary builds a released version unless it is cached.
func releasedBinary(t *testing.T, level int) string {
	t.Helper()
	needRoot(t)
	cmd := exec.CommandContext(t.Context(), "../../.ci/baseline", "binary", strconv.Itoa(level))
	cmd.Stderr = t.Output()
	path, err := cmd.Output()
	if err != nil {
		t.Fatalf("build the released version: %v", err)
	}
	return strings.TrimSpace(string(path))
}

// inPrivateNetwork reruns the calling test in a network namespace with only a
// loopback, and reports whether this is that run. The released node's startup
// self-test would otherwise probe the host's addresses.
func inPrivateNetwork(t *testing.T) bool {
	t.Helper()
	const marker = "TESTED_IN_PRIVATE_NETWORK"
	if os.Getenv(marker) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh",
		os.Args[0], "-test.v", "-test.timeout=6m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1", programVariable())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("the run in a private network did not pass: %v", err)
	}
	return false
}

// cliUser runs one version of the command line in a home directory.
type cliUser struct {
	t            *testing.T
	ctx          context.Context
	binary, home string
}

// run splits words at spaces, appends args unsplit, and returns standard output.
func (u cliUser) run(words string, args ...string) string {
	u.t.Helper()
	return u.feed("", words, args...)
}

// feed is run with standard input.
func (u cliUser) feed(input, words string, args ...string) string {
	u.t.Helper()
	cmd := exec.CommandContext(u.ctx, u.binary, append(strings.Fields(words), args...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stdin, cmd.Stderr = u.home, strings.NewReader(input), &stderr
	cmd.Env = []string{"HOME=" + u.home, "GORACE=atexit_sleep_ms=0"}
	out, err := cmd.Output()
	if err != nil {
		u.t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// documents runs a command with --json and decodes everything it prints.
func (u cliUser) documents(words string, args ...string) (docs []any) {
	u.t.Helper()
	for d := json.NewDecoder(strings.NewReader(u.run("--json "+words, args...))); ; {
		var doc any
		if err := d.Decode(&doc); errors.Is(err, io.EOF) && len(docs) > 0 {
			return docs
		} else if err != nil {
			u.t.Fatalf("%s: %v", words, err)
		}
		docs = append(docs, doc)
	}
}

func (u cliUser) write(name, text string) {
	u.t.Helper()
	if err := os.WriteFile(filepath.Join(u.home, name), []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
}

func (u cliUser) login(c *cluster.Cluster) {
	u.t.Helper()
	u.write("admin.token", c.AdminToken)
	u.run("config set prod --token-file admin.token --addr", c.Nodes[0].Addr, "--ca-pin", c.CAPin)
}

// populate stores tokens and tasks in each resting state. It returns the ID of a
// task with output and kept files, and of a queued task that prints a secret.
func (u cliUser) populate(name string) (finished, queued string) {
	u.t.Helper()
	u.run("token create --role submitter --ttl 24h --name", name, "--token-out", name+".token")
	u.write("secret", "secret of "+name)
	u.run("run -d -- /bin/sh -c", "exit 3")
	u.run("run -d --constraint never --queue-timeout 1s -- /bin/true")
	u.run("cancel", u.run("run -d --constraint never -- /bin/true"))
	queued = u.run("run -d --constraint upgraded --secret key=secret -- /bin/cat /run/secrets/key")
	finished = u.run("run -d --name résumé -l team=a -e WORD=naïve --priority 7 --retry 2 --timeout 1h --memory 64MiB "+
		"--network none --scratch /out:1MiB --keep -- /bin/sh -c", "echo $WORD; echo warning >&2; echo kept >/out/file")
	until(u.t, u.ctx, "all other tasks to end", func(context.Context) error {
		for _, id := range strings.Fields(u.run("list -q --state queued,running")) {
			if !strings.Contains(u.run("get --json", id), `"upgraded"`) {
				return errors.New(id + " has not")
			}
		}
		return nil
	})
	return finished, queued
}

// state reads the policy, the tokens and every task with its spec.
func (u cliUser) state() []any {
	u.t.Helper()
	object := func(words string) map[string]any { return u.documents(words)[0].(map[string]any) }
	tokens := object("token list")["tokens"].([]any)
	for _, token := range tokens { // every request changes these
		delete(token.(map[string]any), "use_count")
		delete(token.(map[string]any), "last_used_at")
	}
	state := []any{map[string]any{"policy": object("policy show")["text"], "tokens": tokens}}
	for _, id := range strings.Fields(u.run("list -q")) {
		task := object("get " + id)
		// These are computed on each read, and differ until the node has registered after a restore.
		delete(task, "waiting")
		delete(task, "waiting_for")
		delete(task, "unschedulable")
		state = append(state, task)
	}
	return state
}

// requireRefusal runs the dry run of a whole restore into a cluster that is not new.
func (u cliUser) requireRefusal(words string) {
	u.t.Helper()
	if out := u.run(words); !strings.Contains(out, "needs a new cluster") {
		u.t.Errorf("%s prints %q", words, out)
	}
}

// impliedDefaults are the fields of a spec that releases up to 0.13.0 returned although nobody had given them.
var impliedDefaults = map[string]string{"on_lost": "retry", "on_output_limit": "truncate"}

// requirePreserved compares decoded JSON, allowing only new object keys and the absence of impliedDefaults.
func requirePreserved(t *testing.T, what string, before, after []any) {
	t.Helper()
	addedKeys := cmp.FilterPath(func(p cmp.Path) bool {
		_, isKey := p.Last().(cmp.MapIndex)
		old, _ := p.Last().Values()
		return isKey && !old.IsValid()
	}, cmp.Ignore())
	omittedDefaults := cmp.FilterPath(func(p cmp.Path) bool {
		index, isKey := p.Last().(cmp.MapIndex)
		old, current := p.Last().Values()
		if !isKey || !old.IsValid() || current.IsValid() {
			return false
		}
		value, implied := impliedDefaults[index.Key().String()]
		return implied && old.Interface() == value
	}, cmp.Ignore())
	if diff := cmp.Diff(before, after, addedKeys, omittedDefaults); diff != "" {
		t.Errorf("%s (-released +current):\n%s", what, diff)
	}
}

// newClusterLevel is that of the first release whose whole restore needs a new cluster.
const newClusterLevel = 14

// guards P11
func TestCompatStoredData(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachRelease(t, storedData)
}

func storedData(t *testing.T, released string, level int) {
	ctx := bounded(t)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1})
	n := c.Nodes[0]
	old := cliUser{t, ctx, released, scratch(t)}
	current := cliUser{t, ctx, program, old.home}
	old.login(c.Cluster)

	// A restore leaves a Raft snapshot, so half of the data is there and half in the log.
	path := "/srv"
	if level == 1 {
		path = "/srv/*" // only the first release accepts a "*"
	}
	old.write("rules.cedar", `forbid (principal, action, resource in Path::"`+path+`");`)
	old.run("policy set rules.cedar")
	_, inSnapshot := old.populate("snapshot")
	old.write("passphrase", "correct a$B9-c horse battery\n")
	old.run("snapshot save --passphrase-file passphrase first.hfsnap")
	restore := "snapshot restore --yes --passphrase-file passphrase first.hfsnap"
	if level >= newClusterLevel {
		kill(t, n)
		c = startReleased(t, ctx, released, cluster.Options{Nodes: 1})
		n = c.Nodes[0]
		old.login(c.Cluster)
		restore += " --take-over"
	}
	old.run(restore)
	finished, inLog := old.populate("log")
	old.run("snapshot save --new-key-file backup.key second.hfsnap")
	state := old.state()
	kill(t, n)
	if files, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*")); len(files) == 0 {
		t.Fatal("the released node wrote no snapshot")
	}
	old.run("audit key --key-out audit.key --data", n.Dir)
	audit := old.documents("audit show --limit 10000 --data", n.Dir)

	c.upgraded[n] = true
	restart(t, ctx, c.Cluster, n)
	awaitNewLevel(t, ctx, c.Cluster)
	requirePreserved(t, "data directory", state, current.state())
	if level == floorLevel {
		requirePreserved(t, "released client on the current node", state, old.state())
	}
	for _, command := range []string{"config list", "config show", "snapshot inspect --passphrase-file passphrase first.hfsnap"} {
		requirePreserved(t, command, old.documents(command), current.documents(command))
	}
	if out, errOut := current.run("logs", finished), current.run("logs --stderr", finished); out != "naïve" || errOut != "warning" {
		t.Errorf("stored output = %q and %q", out, errOut)
	}
	current.run("files --to result", finished)
	if b, err := os.ReadFile(filepath.Join(old.home, "result", "file")); string(b) != "kept\n" {
		t.Errorf("kept file = %q, %v", b, err)
	}
	current.run("run --token-file snapshot.token -- /bin/true")
	current.requireRefusal("snapshot restore --dry-run --key-file backup.key second.hfsnap")

	kill(t, n)
	current.run("audit verify --key-file audit.key", filepath.Join(n.Dir, "audit"))
	continued := current.documents("audit show --limit 10000 --data", n.Dir)
	if len(continued) <= len(audit) {
		t.Fatalf("the audit log went from %d to %d records", len(audit), len(continued))
	}
	requirePreserved(t, "audit log", audit, continued[:len(audit)])

	// The API never shows secrets: only running the queued tasks proves them intact.
	runQueued := func(c *cluster.Cluster) {
		c.Nodes[0].Env = []string{"HOLDFAST_LABELS=upgraded=yes"}
		restart(t, ctx, c, c.Nodes[0])
		for name, id := range map[string]string{"snapshot": inSnapshot, "log": inLog} {
			current.run("wait", id)
			if got := current.run("logs", id); got != "secret of "+name {
				t.Errorf("the task queued in the %s printed %q", name, got)
			}
		}
	}
	runQueued(c.Cluster)

	fresh := start(t, ctx, cluster.Options{Nodes: 1})
	current.login(fresh)
	own, err := dial(t, fresh).Tokens(ctx)
	if err != nil {
		t.Fatal(err)
	}
	current.run("snapshot restore --yes --key-file backup.key second.hfsnap")
	fresh.AdminToken = c.AdminToken
	current.login(fresh)
	current.run("token revoke", own.Tokens[0].ID) // a restore keeps the cluster's own tokens
	for _, task := range state[1:] {              // a backup carries neither nodes nor log positions
		delete(task.(map[string]any), "node")
		delete(task.(map[string]any), "index")
	}
	requirePreserved(t, "restored backup", state, current.state())
	if held := current.run("backup held"); !strings.Contains(held, inSnapshot+" ") || !strings.Contains(held, inLog+" ") {
		t.Errorf("the restore holds %q, want %s and %s", held, inSnapshot, inLog)
	}
	current.run("snapshot restore --yes --take-over --key-file backup.key second.hfsnap") // only completes it
	kill(t, fresh.Nodes[0])
	runQueued(fresh)
}
