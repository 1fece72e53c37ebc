//go:build interop

//interop:apt git iproute2 openssh-client rsync snakemake

package e2e

import (
	"os"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
)

// CI runs the tests of this file, with make interop-ci. Each should take seconds.

func TestInteropQuickE2B(t *testing.T) {
	t.Parallel()
	if os.Getenv("E2B_TEST_ISOLATED") == "" {
		repeatWithoutNetwork(t, "E2B_TEST_ISOLATED=1")
		return
	}
	c := start(t, bounded(t), cluster.Options{Nodes: 1, Env: []string{calm}})
	if got := e2bShell(t, c, "sandbox.test:7700")(t, c.Nodes[0], "node e2b-quick.ts"); got != "HELLO" {
		t.Errorf("after a pause, the file has %q", got)
	}
}

// There is no network, so a call to E2B's own service would fail.
func TestInteropQuickE2BVolumes(t *testing.T) {
	t.Parallel()
	if os.Getenv("E2B_TEST_ISOLATED") == "" {
		repeatWithoutNetwork(t, "E2B_TEST_ISOLATED=1")
		return
	}
	c := start(t, bounded(t), cluster.Options{Nodes: 1, Env: []string{calm}})
	if got := e2bShell(t, c, "sandbox.test:7700")(t, c.Nodes[0], "node e2b-volumes.ts"); got != "kept" {
		t.Errorf("after a kill, the file has %q", got)
	}
}

func TestInteropQuickSnakemake(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	r := newResearcher(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.write("in.txt", "hello ")
	r.write("Snakefile", `
rule shout:
    input: "in.txt"
    output: "out.txt"
    shell: "(tr a-z A-Z <{input}; echo $HOLDFAST_TASK_ID) >{output}"
`)
	r.run(program, "snakemake", "profile", "../profile")
	r.run(debianSnakemake, "--profile", "../profile")
	if got := r.read("out.txt"); !strings.HasPrefix(got, "HELLO t") {
		t.Errorf("the result is %q, want the text and a task's ID", got)
	}
}

func TestInteropQuickSSH(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	r := newSSHUser(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.run(program, "workspace", "create", "dev")
	r.sshScript("dev", sshCommands+sshFiles)
}
