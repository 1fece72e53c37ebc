package e2e

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

const (
	// writeTree makes one of everything that a save of feature level 3 keeps.
	writeTree = `mkdir -p src/deep empty .holdfast-system ~/.ssh
		echo text >src/deep/file; echo doomed >src/doomed; echo own >.holdfast-system/file; echo naïve >'résumé 1'
		echo key >~/.ssh/id; chmod 600 ~/.ssh/id; echo true >tool; chmod 755 tool; touch -d 2020-02-02 src/deep/file
		ln -s src/deep/file link; ln tool hard; truncate -s 3M sparse; echo end >>sparse`
	// editTree leaves whiteouts and an opaque directory over a base layer.
	editTree = `rm src/doomed; rm -r src/deep; mkdir src/deep; echo new >src/deep/other; mv empty moved; echo more >>~/.ssh/id`
	// listTree prints all that such a save promises about each file.
	listTree = `find /work ~ -mindepth 1 \( -type f -printf '%p %m %s %Ts %n\n' -exec cksum {} + \) -o -printf '%p %y %l\n' | LC_ALL=C sort`

	// The image has only a shell and rm.
	editSystem = `rm /etc/doomed; echo changed >/etc/kept; echo added >/added; echo work >/work/file`
	listSystem = `for f in /etc/doomed /etc/kept /added /work/file; do [ -e $f ] && read line <$f && echo $f $line; done`
)

func (u cliUser) shell(workspace, script string) string {
	u.t.Helper()
	return u.run("workspace exec", workspace, "--", "/bin/sh", "-c", script)
}

// reportedLossLevel is that of the first release whose workspaces fail their next call after a crash.
const reportedLossLevel = 14

// acceptCrash lets workspaces that died with a released node take commands again.
func (u cliUser) acceptCrash(level int, workspaces ...string) {
	u.t.Helper()
	if level < reportedLossLevel {
		return
	}
	for _, name := range workspaces {
		u.run("workspace start", name)
	}
}

func (u cliUser) importShell(name string) {
	u.t.Helper()
	pack := exec.CommandContext(u.ctx, "sh", "-ec", `mkdir -p root/etc; echo kept >root/etc/kept; echo doomed >root/etc/doomed
		cp -L --parents /bin/sh /bin/rm $(ldd /bin/sh /bin/rm | grep -o '/[^ ]* ') root; tar -C root -cf image.tar .`)
	pack.Dir = u.home
	if out, err := pack.CombinedOutput(); err != nil {
		u.t.Fatalf("pack an image: %v\n%s", err, out)
	}
	u.run("image import image.tar --name", name)
}

// requireCopies fails unless the released node's copies have as many side files of a kind
// as the test means to upgrade.
func requireCopies(t *testing.T, n *cluster.Node, suffix string, least int) {
	t.Helper()
	if found, _ := filepath.Glob(filepath.Join(n.Dir, "workspaces", "*"+suffix)); len(found) < least {
		t.Fatalf("the released node has the files %v, want at least %d with the suffix %s", found, least, suffix)
	}
}

// Every kind of workspace of feature level 3 opens whole after an upgrade, can be
// saved again, and comes back from the release's backup.
// guards P11, P17
func TestCompatWorkspaces(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachReleaseFrom(t, 3, storedWorkspaces)
}

func storedWorkspaces(t *testing.T, released string, level int) {
	ctx := bounded(t)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1})
	n := c.Nodes[0]
	old := cliUser{t, ctx, released, scratch(t)}
	current := cliUser{t, ctx, program, old.home}
	old.login(c.Cluster)
	old.run("settings set rate_limit.files 0")

	want := map[string]string{}
	list := func(u cliUser, name string) string {
		if strings.HasPrefix(name, "system") {
			return u.shell(name, listSystem)
		}
		return u.shell(name, listTree)
	}
	edit := func(name, script string) {
		old.shell(name, "set -e; "+script)
		want[name] = list(old, name)
	}
	check := func(what, name, wanted string) {
		t.Helper()
		if diff := cmp.Diff(wanted, list(current, name)); diff != "" || wanted == "" {
			t.Errorf("%s (-released +current):\n%s", what, diff)
		}
	}

	old.run("workspace create stopped --memory 64MiB")
	edit("stopped", writeTree+"; head -c 5M /dev/urandom >large") // enough to become a shared layer
	old.run("workspace save stopped --name named")
	old.run("workspace stop stopped")
	old.run("workspace create layered --from-save named")
	edit("layered", editTree)
	old.run("workspace stop layered")
	old.run("workspace create memory --memory 64MiB --in-memory")
	edit("memory", writeTree)
	old.run("workspace stop memory")
	old.importShell("shell:1")
	old.run("workspace create system --memory 64MiB --image shell:1 --writable")
	edit("system", editSystem)
	old.run("workspace stop system")
	old.run("backup create --new-key-file backup.key backups")
	inBackup := []string{"stopped", "layered", "memory", "system"}

	// These die with their node, before an automatic save is due.
	old.run("workspace create dirty --memory 64MiB --disk 32MiB")
	old.run("workspace create layered-dirty --from-save named")
	edit("dirty", writeTree)
	edit("layered-dirty", editTree)
	saves := old.documents("workspace saves")
	kill(t, n)
	requireCopies(t, n, ".img", 5)
	requireCopies(t, n, ".saved", 3)
	requireCopies(t, n, ".base", 2)
	requireCopies(t, n, ".root", 1)

	c.upgraded[n] = true
	restart(t, ctx, c.Cluster, n)
	awaitNewLevel(t, ctx, c.Cluster)
	current.acceptCrash(level, "dirty", "layered-dirty")
	requirePreserved(t, "named saves", saves, current.documents("workspace saves"))
	for name, wanted := range want {
		check(name, name, wanted)
		if name != "system" {
			current.shell(name, "echo upgraded >upgraded") // so that the fork needs a new save
			wanted = list(current, name)
		}
		current.run("workspace fork", name, name+"-fork")
		check("a fork of "+name, name+"-fork", wanted)
		current.run("workspace delete", name+"-fork")
		current.run("workspace delete", name)
	}
	current.run("workspace create named --from-save named")
	check("the named save", "named", want["stopped"])

	current.requireRefusal("backup restore --dry-run --key-file backup.key backups")
	fresh := start(t, ctx, cluster.Options{Nodes: 1})
	current.login(fresh)
	current.run("backup restore --yes --take-over --key-file backup.key backups")
	for _, name := range inBackup {
		check(name+" from the backup", name, want[name])
	}
}

// What else the release of feature level 3 added is still there after an upgrade.
// guards P11
func TestCompatArchiveAndPeople(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachReleaseFrom(t, 3, storedArchiveAndPeople)
}

func storedArchiveAndPeople(t *testing.T, released string, level int) {
	ctx := bounded(t)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1, Config: "finished_kept: 1\n"})
	n := c.Nodes[0]
	old := cliUser{t, ctx, released, scratch(t)}
	current := cliUser{t, ctx, program, old.home}
	old.login(c.Cluster)

	task := old.run("run -d --memory 64MiB --output out -- sh -c", "echo stored >out; echo archived")
	old.run("wait", task)
	old.run("run --memory 64MiB -- true")
	old.run("template create small --memory 64MiB -e WORD=naïve")
	old.run("user invite guest --role viewer")
	const password = "correct a$B9-c horse battery"
	old.feed(password, "user create --role submitter --password-stdin analyst")
	analyst := cliUser{t, ctx, released, scratch(t)}
	analyst.run("config set prod --addr", n.Addr, "--ca-pin", c.CAPin)
	analyst.feed(password, "login --password-stdin analyst")
	analyst.run("token create --personal --name laptop --token-out personal.token")
	until(t, ctx, "the task to be archived", func(ctx context.Context) error {
		if slices.Contains(strings.Fields(old.run("list -q")), task) {
			return errors.New("it is still in the state")
		}
		return nil
	})
	lists := []string{"get " + task, "template list", "user list"}
	before := map[string][]any{}
	for _, command := range lists {
		before[command] = old.documents(command)
	}

	kill(t, n)
	c.upgraded[n] = true
	restart(t, ctx, c.Cluster, n)
	awaitNewLevel(t, ctx, c.Cluster)
	for _, command := range lists {
		requirePreserved(t, command, before[command], current.documents(command))
	}
	if log := current.run("logs", task); log != "archived" {
		t.Errorf("the archived log is %q", log)
	}
	analyst.binary = program
	for _, command := range []string{"whoami", "whoami --token-file personal.token"} { // the stored session, and the token
		if who := analyst.run(command); !strings.Contains(who, "user:analyst") {
			t.Errorf("%s prints %q", command, who)
		}
	}
}
