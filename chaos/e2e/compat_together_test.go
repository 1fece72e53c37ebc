package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

const (
	stopAllNodes = "stop all nodes, then upgrade them"
	notRestarted = 6 // RestartPreventExitStatus in the unit
)

// releasedFleet is three servers and, if the release has them, a worker-only node.
type releasedFleet struct {
	*releasedCluster
	t            *testing.T
	ctx          context.Context
	level        int
	old, current cliUser
}

func startReleasedFleet(t *testing.T, released string, level int, opt cluster.Options) *releasedFleet {
	ctx := bounded(t)
	opt.Nodes, opt.Env = 3, []string{calm}
	f := &releasedFleet{releasedCluster: startReleased(t, ctx, released, opt), t: t, ctx: ctx, level: level}
	f.old = cliUser{t, ctx, released, scratch(t)}
	f.current = cliUser{t, ctx, program, f.old.home}
	f.old.login(f.Cluster)
	if level > 1 {
		until(t, ctx, "the release's feature level", func(context.Context) error {
			if got := status(t, ctx, f.Cluster, f.Nodes[0]).FeatureLevel; got < level {
				return fmt.Errorf("it is %d", got)
			}
			return nil
		})
		_, err := f.GrowWorker(ctx)
		loginOK(t, err)
	}
	return f
}

// startAs starts nodes that have ended, on this build or on the release.
func (f *releasedFleet) startAs(upgraded bool, nodes ...*cluster.Node) {
	f.t.Helper()
	for _, n := range nodes {
		f.upgraded[n] = upgraded
		loginOK(f.t, f.StartNode(n))
	}
}

func (f *releasedFleet) stop(nodes ...*cluster.Node) {
	f.t.Helper()
	for _, n := range nodes {
		loginOK(f.t, n.Signal(syscall.SIGTERM))
		ended(f.t, f.ctx, n)
	}
}

// requireRefusal waits until a node has failed with a message.
func (f *releasedFleet) requireRefusal(n *cluster.Node, message string) {
	f.t.Helper()
	if code := ended(f.t, f.ctx, n); code == 0 || message == stopAllNodes && code != notRestarted || !strings.Contains(n.Log(), message) {
		f.t.Fatalf("the node exited with %d, and should have said %q:\n%s", code, message, n.Log())
	}
}

// runOn runs a task on a node.
func (f *releasedFleet) runOn(u cliUser, n *cluster.Node) {
	f.t.Helper()
	if out := u.run(fmt.Sprint("run --memory 64MiB --constraint index=", slices.Index(f.Nodes, n), " -- /bin/echo works")); out != "works" {
		f.t.Fatalf("a task printed %q", out)
	}
}

func snapshotsOf(n *cluster.Node) []string {
	files, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*")) // the pattern is valid
	return slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, ".tmp") })
}

// writeUntilSnapshots fills the log until some number of servers have a snapshot. They take turns, by the bytes applied.
func (f *releasedFleet) writeUntilSnapshots(want int) []*cluster.Node {
	cl := dial(f.t, f.Cluster, f.Nodes[0])
	filler := strings.Repeat("x", 63<<10)
	for i := range 4000 {
		have := slices.DeleteFunc(slices.Clone(f.Nodes[:3]), func(n *cluster.Node) bool { return len(snapshotsOf(n)) == 0 })
		if len(have) >= want {
			return have
		}
		_, err := cl.SetPolicy(f.ctx, fmt.Sprintf("// %d %s", i, filler))
		loginOK(f.t, err)
	}
	f.t.Fatalf("fewer than %d servers have taken a snapshot", want)
	return nil
}

// Servers that replay an old log from different snapshots reach the same state, with all nodes or without some.
// guards P9, P11
func TestCompatAllNodesTogether(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachRelease(t, allNodesTogether)
}

func allNodesTogether(t *testing.T, released string, level int) {
	f := startReleasedFleet(t, released, level, cluster.Options{})
	queued := map[string]string{}
	_, queued["first"] = f.old.populate("first")
	survivor := f.writeUntilSnapshots(1)[0]
	_, queued["second"] = f.old.populate("second")
	f.writeUntilSnapshots(2)
	_, queued["third"] = f.old.populate("third")
	before := f.old.state()
	checkSameState(t, f.ctx, f.Cluster)
	kill(t, f.Nodes...)
	var snapshots []string
	for _, n := range f.Nodes[:3] {
		snapshots = append(snapshots, strings.ReplaceAll(fmt.Sprint(snapshotsOf(n)), n.Dir, ""))
		command(t, "cp", "-a", n.Dir, n.Dir+".released")
	}
	if slices.Sort(snapshots); len(slices.Compact(snapshots)) != 3 {
		t.Fatalf("the servers' snapshots do not all differ: %v", snapshots)
	}
	requireWhole := func(what string) {
		t.Helper()
		awaitNewLevel(t, f.ctx, f.Cluster)
		requirePreserved(t, what, before, f.current.state()[:len(before)])
		checkSameState(t, f.ctx, f.Cluster)
	}

	f.checkSurvivor(survivor)

	t.Log("with all nodes")
	f.startAs(true, f.Nodes...)
	requireWhole("with all nodes")
	kill(t, f.Nodes...)

	t.Log("without a server and the worker")
	for _, n := range f.Nodes[:3] {
		loginOK(t, os.RemoveAll(n.Dir))
		loginOK(t, os.Rename(n.Dir+".released", n.Dir))
	}
	present, absent := f.Nodes[:2], f.Nodes[2:]
	f.startAs(true, present...)
	until(t, f.ctx, "the floor level with absent nodes", func(ctx context.Context) error {
		s, err := f.Status(ctx, present[0])
		if err == nil && s.FeatureLevel != floorLevel {
			return fmt.Errorf("the level is %d", s.FeatureLevel)
		}
		return err
	})
	requirePreserved(t, "with absent nodes", before, f.current.state())
	if level < floorLevel {
		f.startAs(false, absent...)
		for _, n := range absent {
			f.requireRefusal(n, "release")
		}
	}
	f.startAs(true, absent...)
	requireWhole("after the absent nodes have returned")

	last := f.Nodes[len(f.Nodes)-1]
	f.stop(last)
	last.Env = []string{"HOLDFAST_LABELS=upgraded=yes"}
	f.startAs(true, last)
	for name, id := range queued {
		f.current.run("wait", id)
		if got := f.current.run("logs", id); got != "secret of "+name {
			t.Errorf("the %s queued task printed %q", name, got)
		}
	}
}

// checkSurvivor starts one server alone. It stays below the floor, says so, and gives up its data.
func (f *releasedFleet) checkSurvivor(n *cluster.Node) {
	t := f.t
	f.current.run("snapshot export --new-key-file rescue.key rescue.hfsnap --data", n.Dir)
	f.startAs(true, n)
	until(t, f.ctx, "the survivor's status", func(ctx context.Context) error {
		s, err := f.Status(ctx, n)
		if err != nil {
			return err
		}
		explains := slices.ContainsFunc(s.Problems, func(p client.ClusterProblem) bool { return p.Code == "level_too_low" })
		if s.FeatureLevel != f.level || explains != (f.level < floorLevel) {
			return fmt.Errorf("level %d, and the problems %+v", s.FeatureLevel, s.Problems)
		}
		return nil
	})
	socket := filepath.Join(n.Dir, "holdfast.sock")
	if f.level < floorLevel {
		list := exec.CommandContext(f.ctx, program, "list", "--stale", "1h", "--socket", socket)
		list.Env = []string{"HOME=" + f.old.home, "HOLDFAST_ATTEMPTS=1"}
		if out, err := list.CombinedOutput(); err == nil || !strings.Contains(string(out), "this release serves from level") {
			t.Errorf("a request below the floor gave %v: %s", err, out)
		}
	}
	f.current.run("backup create --without-quorum --key-file rescue.key rescue --socket", socket)
	f.stop(n)
}

// A node that is upgraded alone, in a cluster below the floor, says what to do and harms nothing.
// guards P11
func TestCompatNewNodeBesideOlderOnes(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachRelease(t, newNodeBesideOlderOnes)
}

func newNodeBesideOlderOnes(t *testing.T, released string, level int) {
	var opt cluster.Options
	knowsFloor := level == floorLevel
	if knowsFloor { // the previous release can be held below its own level
		level--
		opt.Dir = filepath.Join(scratch(t), "cluster")
		loginOK(t, os.MkdirAll(filepath.Join(opt.Dir, "node1"), 0o700))
		loginOK(t, os.WriteFile(filepath.Join(opt.Dir, "node1", "hold-feature-level"), fmt.Appendln(nil, level), 0o600))
	}
	f := startReleasedFleet(t, released, level, opt)
	servers, workers := f.Nodes[:3], f.Nodes[3:]
	spec := shell("long", "sleep 600")
	spec.Constraints = []client.Constraint{{Key: "index", Op: "in", Values: []string{"0"}}}
	cl := dial(t, f.Cluster, servers[0])
	long := submit(t, f.ctx, cl, spec).ID
	reach(t, f.ctx, cl, long, "running", running)
	requireOldLevel := func() {
		t.Helper()
		if got := status(t, f.ctx, f.Cluster, servers[0]).FeatureLevel; got != level {
			t.Fatalf("the feature level went from %d to %d", level, got)
		}
	}

	for _, n := range f.Nodes[2:] {
		f.stop(n)
		f.startAs(true, n)
		f.requireRefusal(n, stopAllNodes)
		f.runOn(f.old, servers[1])
		f.startAs(false, n)
		f.runOn(f.old, n)
	}
	undisturbed(t, f.ctx, cl, long)
	requireOldLevel()
	f.old.run("cancel", long) // or the stop would wait for it

	f.stop(servers...)
	hold := filepath.Join(servers[0].Dir, "hold-feature-level")
	if _, err := os.Stat(hold); err != nil {
		loginOK(t, os.WriteFile(hold, nil, 0o600))
	}
	f.startAs(true, servers[0])
	f.requireRefusal(servers[0], "delete that file")
	loginOK(t, os.Remove(hold))

	if len(workers) > 0 && !knowsFloor { // otherwise the worker can follow the new servers to the floor
		t.Log("new servers find a worker that was forgotten")
		f.startAs(true, servers[:2]...)
		select {
		case <-servers[0].Ended():
			f.requireRefusal(servers[0], stopAllNodes)
			f.stop(servers[1])
		case <-servers[1].Ended():
			f.requireRefusal(servers[1], stopAllNodes)
			f.stop(servers[0])
		case <-f.ctx.Done():
			t.Fatal("the new servers go on beside an old worker")
		}
	}
	kill(t, workers...)
	f.startAs(true, f.Nodes...)
	awaitNewLevel(t, f.ctx, f.Cluster)
	for _, n := range f.Nodes {
		f.runOn(f.current, n)
	}
}
