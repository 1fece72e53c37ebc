//go:build chaos

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/selftest"
	"holdfast/client"
)

// The programs keep 20,000 accounts of 100 each in SQLite, a git repository, and pairs of
// numbered files in two directories, which a save reads first and last.
const (
	prepareWriters = `
sqlite3 bank.db "create table account(id integer primary key, amount integer, note blob); create table moves(n integer); insert into moves values (0);
with recursive ids(id) as (select 0 union all select id + 1 from ids where id < 19999) insert into account select id, 100, randomblob($row_bytes) from ids"
git init -q repo; cd repo; git config user.name test; git config user.email test@example.com; git config gc.auto 0; git commit -qm first --allow-empty
mkdir ../a ../z; touch ../a/0 ../z/0`

	// Each ends by itself. A kill may have left git's locks, and half of a pair.
	startWriters = `
find repo/.git -name '*.lock' -delete
background() { setsid timeout 300 sh -c "$1" >/dev/null 2>&1 </dev/null & }
background 'awk "BEGIN { print \"pragma synchronous = off;\"; for (i = 0; i < 3000000; i++)
  printf \"begin; update account set amount = amount - 7 where id = %d; update account set amount = amount + 7 where id = %d; update moves set n = n + 1; commit;\n\", rand() * 20000, rand() * 20000 }" | sqlite3 bank.db'
background 'cd repo; for i in $(seq 2000); do head -c 2000 /dev/urandom >f$((i % 20)); git add -A; git commit -qm $i; sleep 0.05; done'
background 'n=$(ls z | wc -l); for n in $(seq $n $((n + 10000))); do for d in a z; do echo $n >next; mv next $d/$n; done; done'`

	// checkFiles prints how far each program had come.
	checkFiles = `
fail() { echo "$*" >&2; exit 1; }
verdict=$(sqlite3 bank.db 'pragma integrity_check; select sum(amount) from account' 2>&1 | head -n 5 | xargs -d '\n')
[ "$verdict" = "ok 2000000" ] || fail "SQLite: $verdict"
git -C repo fsck --full --no-dangling >&2 || fail "git fsck failed"
a=$(ls a | wc -l); z=$(ls z | wc -l)
[ $a = $z ] || [ $a = $((z + 1)) ] || fail "numbered files: $a were written first, and $z last"
for d in a z; do
  (cd $d; ls | sort -n | xargs cat) | awk '$0 != NR { exit 1 } END { if (NR != '$(($d - 1))') exit 1 }' || fail "numbered files: $d has a gap"
done
echo $(sqlite3 bank.db 'select n from moves') $(git -C repo rev-list --count HEAD) $z`
)

var errCorrupt = errors.New("the files are corrupt")

// progress counts transactions, commits and numbered files.
type progress [3]int

func (p progress) exceeds(q progress) bool { return p[0] > q[0] && p[1] > q[1] && p[2] > q[2] }

// busyWorkspace is the workspace "dev", in which the three programs write.
type busyWorkspace struct {
	numbered
	cluster *cluster.Cluster
	forks   int
}

func startBusyWorkspace(t *testing.T, o cluster.Options, inMemory bool, rowBytes int) *busyWorkspace {
	for _, program := range []string{"/usr/bin/sqlite3", "/usr/bin/git"} {
		if _, err := exec.LookPath(program); err != nil && os.Getenv("CI") == "true" {
			t.Fatal(err)
		} else if err != nil {
			t.Skipf("install sqlite3 and git: %v", err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	c := start(t, ctx, o)
	w := &busyWorkspace{numbered: numbered{t: t, ctx: ctx, cl: dial(t, c)}, cluster: c}
	spec := &client.TaskSpec{Resources: client.Resources{MemoryBytes: 512 << 20, CPUMillis: 500}, LostAfter: client.Duration(tolerance)}
	if _, err := w.cl.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "dev", Spec: spec, InMemory: inMemory}); err != nil {
		t.Fatal(err)
	}
	w.run("dev", fmt.Sprint("set -e; row_bytes=", rowBytes, prepareWriters))
	w.startWriters()
	return w
}

// startWriters returns once they have begun.
func (w *busyWorkspace) startWriters() {
	w.run("dev", "touch started"+startWriters)
	w.run("dev", `for f in bank.db z repo/.git/logs/HEAD; do test $f -nt started || exit 1; done`)
}

// check runs the programs' own checks in a workspace in which they do not write.
func (w *busyWorkspace) check(name string) (p progress, err error) {
	w.t.Helper()
	var r *client.ExecResult
	until(w.t, w.ctx, "a check of "+name, func(ctx context.Context) (err error) {
		r, err = w.cl.ExecWorkspace(ctx, name, client.ExecRequest{Command: []string{"sh", "-c", checkFiles}, Timeout: client.Duration(2 * time.Minute)}, nil)
		return err
	})
	if r.ExitCode == 1 {
		return p, fmt.Errorf("%s: %w: %s", name, errCorrupt, r.Stderr)
	}
	if _, err := fmt.Sscan(r.Stdout, &p[0], &p[1], &p[2]); err != nil {
		w.t.Fatalf("the check of %s: %v: %+v", name, err, r)
	}
	return p, nil
}

func (w *busyWorkspace) mustPass(name, when string) progress {
	w.t.Helper()
	p, err := w.check(name)
	if err != nil {
		w.t.Fatalf("%s: %v", when, err)
	}
	w.t.Logf("%s: %d transactions, %d commits, %d pairs of files", when, p[0], p[1], p[2])
	return p
}

func (w *busyWorkspace) checkFork() (progress, error) {
	w.t.Helper()
	w.forks++
	name := fmt.Sprint("fork", w.forks)
	until(w.t, w.ctx, "a fork", func(ctx context.Context) error {
		_ = w.cl.DeleteWorkspace(ctx, name) // a try that seemed to fail may have made it
		_, err := w.cl.ForkWorkspace(ctx, "dev", client.WorkspaceFork{Name: name})
		return err
	})
	now, err := w.check(name)
	return now, errors.Join(err, w.cl.DeleteWorkspace(w.ctx, name))
}

// checkForks checks forks until all three programs have been seen to advance often enough.
func (w *busyWorkspace) checkForks(advances int) error {
	w.t.Helper()
	var last progress
	for range 10 * advances {
		now, err := w.checkFork()
		if err != nil {
			return err
		}
		if now.exceeds(last) {
			last = now
			advances--
		}
		if advances == 0 {
			return nil
		}
	}
	return fmt.Errorf("the programs have stopped writing, at %v", last)
}

func (w *busyWorkspace) mustFork(advances int) {
	w.t.Helper()
	if err := w.checkForks(advances); err != nil {
		w.t.Fatal(err)
	}
}

func (w *busyWorkspace) locate() (*cluster.Node, *client.Workspace) {
	now := w.await("running", func(w *client.Workspace) bool { return w.State == "running" })
	return w.cluster.Nodes[slices.IndexFunc(w.cluster.Nodes, func(n *cluster.Node) bool { return n.ID == now.Node })], now
}

// duringFreeze starts saves until it sees the node guard a freeze, and then calls inject.
func (w *busyWorkspace) duringFreeze(node *cluster.Node, inject func()) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	saved := make(chan struct{})
	defer func() { cancel(); <-saved }()
	go func() {
		defer close(saved)
		for i := 0; i < 200 && ctx.Err() == nil; i++ {
			_, _ = w.cl.SaveWorkspace(ctx, "dev") // the fault ends one of them
		}
	}()
	for tick := time.Tick(time.Millisecond); !guardsFreeze(node); <-tick {
		if ctx.Err() != nil {
			w.t.Fatal("no freeze was seen")
		}
	}
	inject()
}

// guardsFreeze reports whether one of the node's children is the guard of a freeze. Only
// that has the node's memory, and a session of its own.
func guardsFreeze(node *cluster.Node) bool {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", node.PID())) // what has ended guards nothing
	for _, thread := range threads {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/children", node.PID(), thread.Name()))
		for child := range strings.FieldsSeq(string(children)) {
			stat, _ := os.ReadFile("/proc/" + child + "/stat")
			target, _ := os.Stat("/proc/" + child + "/fd/0")
			if fields := strings.Fields(string(stat)); len(fields) > 5 && fields[1] == "(holdfast-heir)" && fields[5] == child && target != nil && target.IsDir() {
				return true
			}
		}
	}
	return false
}

// A database of 80 MB is copied before the freeze, and only corrected during it.
//
// guards P17
func TestLargeBusyDatabaseIsWholeInEveryFork(t *testing.T) {
	w := startBusyWorkspace(t, cluster.Options{Nodes: 1, Env: []string{calm}}, false, 4000)
	var last progress
	for range 20 {
		now, err := w.checkFork()
		if err != nil || now[0] <= last[0] {
			t.Fatalf("fork %d has %d transactions, and the one before %d: %v", w.forks, now[0], last[0], err)
		}
		last = now
	}
	t.Logf("%d forks passed, the last after %d transactions", w.forks, last[0])
}

// Every copy of a workspace passes the checks of the programs that were writing to it.
//
// guards P17
func TestWorkspaceSavesAreOneInstant(t *testing.T) {
	t.Parallel()
	w := startBusyWorkspace(t, cluster.Options{}, false, 1000)
	w.mustFork(4)

	for _, fault := range []struct {
		name   string
		inject func(home *cluster.Node)
	}{
		{"kill -9 during a freeze", func(home *cluster.Node) {
			kill(t, home)
			restart(t, w.ctx, w.cluster, home)
		}},
		{"an expired lease during a freeze", func(home *cluster.Node) {
			_ = home.Pause()
			<-time.After(tolerance + 3*time.Second)
			_ = home.Resume()
		}},
	} {
		home, before := w.locate()
		w.duringFreeze(home, func() { fault.inject(home) })
		w.await("a new attempt after "+fault.name, func(now *client.Workspace) bool { return now.Attempt > before.Attempt })
		w.mustPass("dev", "after "+fault.name)
		w.startWriters()
		w.mustFork(2)
	}

	home, before := w.locate()
	w.await("an automatic save", func(now *client.Workspace) bool { return now.SavedAt.After(*before.SavedAt) })
	written := len(strings.Fields(w.run("dev", "ls z").Stdout))
	kill(t, home)
	w.await("a resume elsewhere", func(now *client.Workspace) bool { return now.State == "running" && now.Node != home.ID })
	w.mustPass("dev", "from the automatic save, without its node")
	w.startWriters()
	w.mustFork(2)

	restart(t, w.ctx, w.cluster, home)
	until(t, w.ctx, "a recovered save", func(ctx context.Context) error {
		list, err := w.cl.WorkspaceSaves(ctx)
		if err != nil || len(list.Saves) == 0 {
			return errors.Join(err, os.ErrNotExist)
		}
		_, err = w.cl.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "recovered", FromSave: list.Saves[0].Name})
		return err
	})
	if p := w.mustPass("recovered", "recovered from the lost node"); p[2] < written {
		t.Errorf("it has %d of %d pairs of files", p[2], written)
	}
}

// guards P17
func TestWorkspaceSavesInMemoryAreOneInstant(t *testing.T) {
	t.Parallel()
	startBusyWorkspace(t, cluster.Options{Nodes: 1}, true, 1000).mustFork(6)
}

// The negative control of the two tests above.
func TestWorkspaceSavesNeedTheFreeze(t *testing.T) {
	t.Parallel()
	needRoot(t)
	mutant, err := selftest.NoFreeze.BuildProgram(t.Context(), "../..", scratch(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, inMemory := range []bool{false, true} {
		t.Run(fmt.Sprint("in memory ", inMemory), func(t *testing.T) {
			w := startBusyWorkspace(t, cluster.Options{Nodes: 1, Binary: mutant}, inMemory, 1000)
			err := w.checkForks(20)
			if !errors.Is(err, errCorrupt) {
				t.Fatalf("%d forks without a freeze: %v", w.forks, err)
			}
			t.Log(err)
		})
	}
}
