package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/consensus"
	"holdfast/consensus/storage"
	"holdfast/internal/poll"
	"holdfast/node/internal/lib/failurelog"
	"holdfast/node/internal/lib/selftest"
	"holdfast/node/internal/parts/apierr"
	"holdfast/node/internal/parts/datadir"
	"holdfast/sandbox"
)

func TestMain(m *testing.M) {
	RunIfAgent()
	sandbox.RunIfChild()
	selftest.Process.Share()
	// A probe of gossip that is under way when its node ends goes on until its time is over.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// testConfig is a node that finds its place within tens of milliseconds.
func testConfig(t *testing.T, name string) Config {
	t.Helper()
	c := Defaults()
	c.Data = filepath.Join(t.TempDir(), name)
	c.Name, c.Listen = name, "127.0.0.1:0"
	c.Stable = Duration(50 * time.Millisecond)
	c.Drain = Duration(time.Second)
	c.Lease = Duration(9 * time.Second)  // outlasts the elections of a busy machine
	c.StallLimit = Duration(time.Minute) // the tests beside this one keep the disk busy
	return c
}

func startNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	return startParts(t, cfg, parts{})
}

func startParts(t *testing.T, cfg Config, p parts) *Node {
	t.Helper()
	var n *Node
	var err error
	log := failurelog.New(t, cfg.Name)
	// A node that starts again wants its old port, which somebody may have had since.
	until(t, "the port of "+cfg.Listen, func() error {
		if n, err = start(t.Context(), cfg, log, p); errors.Is(err, syscall.EADDRINUSE) {
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// The context has ended. A drain would wait for the servers that were stopped before.
		if err := n.Shutdown(t.Context()); err != nil {
			t.Errorf("shutdown of %s: %v", cfg.Name, err)
		}
	})
	return n
}

// until polls a condition that nothing announces.
var until = poll.Succeeds

func ready(t *testing.T, n *Node) {
	t.Helper()
	until(t, "node "+n.cfg.Name, func() error {
		if why := (backend{n}).NotReady(); len(why) > 0 || !n.registered.Load() {
			return fmt.Errorf("registered %v, %v", n.registered.Load(), why)
		}
		return n.Cause()
	})
}

func socketClient(t *testing.T, n *Node) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{UnixSocket: n.Socket()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// threeNodes makes three nodes in this process, over real sockets.
func threeNodes(t *testing.T) []*Node {
	t.Helper()
	return threeNodesOf(t, func(*Config) parts { return parts{} })
}

// threeNodesOf is threeNodes with the parts that of gives, and the configuration as
// it changes it.
func threeNodesOf(t *testing.T, of func(*Config) parts) []*Node {
	t.Helper()
	first := testConfig(t, "a")
	p := of(&first)
	if _, err := Init(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	nodes := []*Node{startParts(t, first, p)}
	ready(t, nodes[0])
	admin := socketClient(t, nodes[0])
	for _, name := range []string{"b", "c"} {
		token, err := admin.CreateToken(t.Context(), client.TokenRequest{Role: "node", Uses: 1})
		if err != nil {
			t.Fatal(err)
		}
		cfg := testConfig(t, name)
		p := of(&cfg)
		if _, err := Join(t.Context(), cfg, token.Secret, []string{nodes[0].Addr()}); err != nil {
			t.Fatal(err)
		}
		n := startParts(t, cfg, p)
		ready(t, n)
		nodes = append(nodes, n)
	}
	until(t, "three voters", func() error {
		for i, n := range nodes {
			voters := 0
			for _, m := range n.group.Members() {
				if m.Voter {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Errorf("node %d knows %d", i, voters)
			}
		}
		return nil
	})
	return nodes
}

func TestThreeNodesRunATask(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceAlways)
	t.Parallel()
	nodes := threeNodes(t)
	submit, read := socketClient(t, nodes[1]), socketClient(t, nodes[2])
	task, err := submit.Submit(t.Context(), client.TaskSpec{Command: []string{"sh", "-c", "echo out; echo err >&2; exit 7"}})
	if err != nil {
		t.Fatal(err)
	}
	// Submitted at one node, waited for and read at another. guards P4
	done, err := read.Wait(t.Context(), task.ID)
	if err != nil {
		t.Fatal(err)
	}
	if done.State != "failed" || done.Result == nil || done.Result.ExitCode == nil || *done.Result.ExitCode != 7 {
		t.Fatalf("%+v %+v", done, done.Result)
	}
	for _, n := range nodes {
		r, err := socketClient(t, n).Output(t.Context(), task.ID, client.OutputOptions{})
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 16)
		k, _ := r.Read(b)
		_ = r.Close()
		if string(b[:k]) != "out\n" {
			t.Errorf("output through %s: %q", n.cfg.Name, b[:k])
		}
	}
	followAndLeave(t, submit, nodes)
	// The same log gives the same state everywhere. guards P9
	index := nodes[0].group.CommitIndex()
	for _, n := range nodes {
		if err := n.group.WaitApplied(t.Context(), index); err != nil {
			t.Fatal(err)
		}
	}
	until(t, "equal hashes", func() error {
		if a, b, c := nodes[0].state.Hash(), nodes[1].state.Hash(), nodes[2].state.Hash(); a != b || b != c {
			return errors.New("the states differ")
		}
		return nil
	})
}

// followAndLeave follows a silent task through every node, and goes away. No reader
// may stay behind: there is room for a thousand on a connection, which snapshots use
// too. guards P10
func followAndLeave(t *testing.T, c *client.Client, nodes []*Node) {
	t.Helper()
	task, err := c.Submit(t.Context(), client.TaskSpec{Command: []string{"sleep", "600"}})
	if err != nil {
		t.Fatal(err)
	}
	readers := func() int {
		stacks := make([]byte, 16<<20)
		return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "logs.(*Reader).sendOutput(")
	}
	until(t, "the task to run", func() error {
		if v, err := c.Get(t.Context(), task.ID); err != nil || v.State != "running" {
			return fmt.Errorf("%+v, %w", v.State, err)
		}
		return nil
	})
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	var following sync.WaitGroup
	for _, n := range nodes {
		following.Go(func() {
			if r, err := socketClient(t, n).Output(ctx, task.ID, client.OutputOptions{Follow: true}); err == nil {
				_, _ = io.Copy(io.Discard, r)
				_ = r.Close()
			}
		})
	}
	until(t, "two nodes to ask the worker", func() error {
		if n := readers(); n != len(nodes)-1 {
			return fmt.Errorf("%d readers", n)
		}
		return nil
	})
	leave()
	following.Wait()
	until(t, "no reader", func() error {
		if n := readers(); n != 0 {
			return fmt.Errorf("%d readers stay", n)
		}
		return nil
	})
	if _, err := c.Cancel(t.Context(), task.ID); err != nil {
		t.Error(err)
	}
}

func TestLeaderIsRemovedPolitely(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceAlways)
	t.Parallel()
	nodes := threeNodes(t)
	leader, other := nodes[0], nodes[1]
	for _, n := range nodes {
		if n.group.Leader().Self {
			leader = n
		} else {
			other = n
		}
	}
	c := socketClient(t, other)
	// Refused while the others are silent, as for a moment on a busy machine.
	until(t, "the leader's removal", func() error { return c.RemoveNode(t.Context(), leader.ID()) })
	poll.True(t, "the removed leader stops", func() bool { return leader.Cause() != nil })
	if !errors.Is(leader.Cause(), ErrRemoved) {
		t.Fatal(leader.Cause())
	}
	if cfg, err := ReadConfig(filepath.Join(leader.cfg.Data, "config.yaml")); err != nil || cfg.Name != leader.cfg.Name || cfg.Listen != leader.cfg.Listen {
		t.Errorf("the configuration kept with the node is %+v, %v", cfg, err)
	}
	for _, m := range other.group.Members() {
		if m.ID == leader.ID() {
			t.Error("the removed node is still in the raft group")
		}
	}
	task, err := c.Submit(t.Context(), client.TaskSpec{Command: []string{"true"}})
	if err != nil {
		t.Fatal(err)
	}
	if done, err := c.Wait(t.Context(), task.ID); err != nil || done.State != "succeeded" {
		t.Fatal(done, err)
	}
}

func TestJoinIsRefusedClearly(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	cfg := testConfig(t, "a")
	if _, err := Init(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	n := startNode(t, cfg)
	ready(t, n)
	admin := socketClient(t, n)
	token, err := admin.CreateToken(t.Context(), client.TokenRequest{Role: "node", Uses: 1})
	if err != nil {
		t.Fatal(err)
	}
	used := testConfig(t, "used")
	brief, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // TestJoinAsksAgain covers giving up
	defer cancel()
	_, err = Join(brief, used, token.Secret, []string{"127.0.0.1:1"})
	if !errors.Is(err, ErrNotJoined) || !strings.Contains(err.Error(), "127.0.0.1:1: ") || !strings.Contains(err.Error(), "run the same command again") {
		t.Errorf("nobody there: %v", err)
	}
	if _, err := Join(t.Context(), used, token.Secret, nil); err != nil {
		t.Fatal(err)
	}
	revoked, err := admin.CreateToken(t.Context(), client.TokenRequest{Role: "node", Uses: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := admin.RevokeToken(t.Context(), revoked.ID); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ token, code string }{
		"used up": {token.Secret, "token_used"},
		"revoked": {revoked.Secret, "token_bad"},
	} {
		var refused *JoinError
		if _, err := Join(t.Context(), testConfig(t, "x"), c.token, nil); !errors.As(err, &refused) || refused.Code != c.code {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Join(t.Context(), testConfig(t, "y"), token.Secret[:len(token.Secret)-3]+"aaa", nil); err == nil || !strings.Contains(err.Error(), "mistyped") {
		t.Errorf("mistyped: %v", err)
	}
	// A folder that holds a node is never made into another one.
	if _, err := Join(t.Context(), used, token.Secret, nil); !errors.Is(err, datadir.ErrAlreadyInitialised) {
		t.Errorf("second join into one folder: %v", err)
	}
	if _, err := Init(t.Context(), cfg); !errors.Is(err, datadir.ErrAlreadyInitialised) {
		t.Errorf("second init: %v", err)
	}
}

// A pin is all that a joining node trusts: a cluster with another key is
// refused before anything is sent to it.
func TestJoinTrustsOnlyThePin(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	a, b := testConfig(t, "a"), testConfig(t, "b")
	for _, c := range []Config{a, b} {
		if _, err := Init(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	na, nb := startNode(t, a), startNode(t, b)
	ready(t, na)
	ready(t, nb)
	token, err := socketClient(t, na).CreateToken(t.Context(), client.TokenRequest{Role: "node", Uses: 1})
	if err != nil {
		t.Fatal(err)
	}
	nt := testConfig(t, "new")
	// The address that was named is the only one that is asked: those in the
	// token would take the node.
	_, err = Join(t.Context(), nt, token.Secret, []string{nb.Addr()})
	if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), "the join token is for another cluster") || !strings.Contains(err.Error(), nb.Addr()) {
		t.Fatalf("joined another cluster: %v", err)
	}
	if _, err := Join(t.Context(), nt, token.Secret, nil); err != nil {
		t.Fatalf("the token's own cluster: %v", err)
	}
}

func TestStartRefusesBadFolders(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	cfg := testConfig(t, "a")
	if _, err := Start(t.Context(), cfg, hclog.NewNullLogger()); !errors.Is(err, datadir.ErrNotInitialised) {
		t.Fatalf("empty folder: %v", err)
	}
	if _, err := Init(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	key := datadir.Dir(cfg.Data).NodeKey()
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(t.Context(), cfg, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Fatalf("readable key: %v", err)
	}
	if err := os.Chmod(key, 0o600); err != nil {
		t.Fatal(err)
	}
	n := startNode(t, cfg)
	ready(t, n)
	if _, err := Start(t.Context(), cfg, hclog.NewNullLogger()); !errors.Is(err, storage.ErrInUse) {
		t.Fatalf("second process on one folder: %v", err)
	}
	// A node that has run and lost one file must not be taken for none, nor for one
	// that may be made anew: it may be the only one that has the tasks.
	if err := n.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{datadir.Dir(cfg.Data).NodeCert(), datadir.Dir(cfg.Data).CACert(), key} {
		if err := os.Rename(file, file+".away"); err != nil {
			t.Fatal(err)
		}
		_, err := Start(t.Context(), cfg, hclog.NewNullLogger())
		if err == nil || errors.Is(err, datadir.ErrNotInitialised) || !strings.Contains(err.Error(), file+" is missing") {
			t.Errorf("start without %s: %v", file, err)
		}
		if _, err := Init(t.Context(), cfg); err == nil || strings.Contains(err.Error(), "and run init again") {
			t.Errorf("init without %s: %v", file, err)
		}
		if err := os.Rename(file+".away", file); err != nil {
			t.Fatal(err)
		}
	}
}

// An emptied store must not vote under its old identity. guards P1
func TestEmptiedStoreMustRejoin(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	cfg := testConfig(t, "a")
	if _, err := Init(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	logs, err := filepath.Glob(filepath.Join(cfg.Data, "log.*"))
	if err != nil || len(logs) == 0 {
		t.Fatal(logs, err)
	}
	for _, l := range logs {
		if err := os.Remove(l); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Start(t.Context(), cfg, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "join again") {
		t.Fatal(err)
	}
}

// A portable snapshot of one cluster becomes the tasks of another, which
// keeps its own identity.
func TestRestoreThroughAFollower(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	nodes := threeNodes(t)
	_, original := upgradedServer(t)
	kept := queuedForever
	kept.Name = "kept"
	noError(original.Submit(t.Context(), kept))(t)
	var buf, own strings.Builder
	noError(original.SnapshotSave(t.Context(), &buf))(t)
	noError(socketClient(t, nodes[0]).SnapshotSave(t.Context(), &own))(t)
	follower := nodes[0]
	for _, n := range nodes {
		if !n.group.Leader().Self {
			follower = n
		}
	}
	f := socketClient(t, follower)
	if _, err := f.SnapshotRestore(t.Context(), strings.NewReader("nonsense")); err == nil {
		t.Fatal("nonsense was restored")
	}
	until(t, "the refusal of its own snapshot", func() error {
		if _, err := f.SnapshotRestore(t.Context(), strings.NewReader(own.String())); !client.IsClusterInUse(err) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	// A leader that loses its office meanwhile cannot say whether it took effect.
	until(t, "the restore", func() error {
		_, err := f.SnapshotRestore(t.Context(), strings.NewReader(buf.String()))
		return err
	})
	for _, n := range nodes {
		until(t, "the restored tasks at "+n.cfg.Name, func() error {
			l, err := socketClient(t, n).ListPage(t.Context(), client.ListFilter{})
			if err == nil && (len(l.Tasks) != 1 || l.Tasks[0].Name != "kept") {
				err = fmt.Errorf("%d tasks", len(l.Tasks))
			}
			return err
		})
	}
	until(t, "a task after the restore", func() error {
		task, err := f.Submit(t.Context(), client.TaskSpec{Command: []string{"true"}})
		if err == nil {
			_, err = f.Wait(t.Context(), task.ID)
		}
		return err
	})
}

func TestLeaderErrorsCrossTheWire(t *testing.T) {
	for _, err := range []error{consensus.ErrOverloaded, consensus.ErrUnknownOutcome, consensus.ErrUnsafe} {
		n := &Node{id: "n1"}
		if got := apierr.From(n.leaderError(err)); got == nil || apierr.From(err) == nil {
			t.Errorf("%v became %v", err, got)
		}
	}
}
