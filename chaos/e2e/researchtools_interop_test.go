//go:build interop

//interop:apt snakemake python3-cloudpickle python3-pip python3-setuptools python3-wheel python3-dask python3-joblib python3-sklearn

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// Debian's programs, which tasks have too.
const (
	debianPython    = "/usr/bin/python3"
	debianSnakemake = "/usr/bin/snakemake"
)

// researcher is a user with a submitter's token in a profile, and a directory to work in.
type researcher struct {
	t   *testing.T
	ctx context.Context
	dir string
	env []string
}

func newResearcher(t *testing.T, ctx context.Context, c *cluster.Cluster) *researcher {
	home := scratch(t)
	r := &researcher{t: t, ctx: ctx, dir: filepath.Join(home, "my work"), env: []string{
		"HOME=" + home, "PATH=" + home + ":/usr/bin:/bin", "PYTHONPATH=" + filepath.Join(home, "packages"), "LANG=C.UTF-8",
		"CI=true", // Snakemake then polls every second instead of every ten
	}}
	if err := os.Symlink(program, filepath.Join(home, "holdfast")); err != nil {
		t.Fatal(err)
	}
	tokenFile := filepath.Join(home, "token")
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr)
	}
	r.write(".keep", "")
	r.write("../admin", c.AdminToken)
	r.run(program, "token", "create", "--role", "submitter", "--token-out", tokenFile, "--addr", addrs[0], "--ca-pin", c.CAPin, "--token-file", "../admin")
	r.run(program, "config", "set", "lab", "--addr", strings.Join(addrs, ","), "--ca-pin", c.CAPin, "--token-file", tokenFile)
	r.env = append(r.env, "HOLDFAST_PROFILE=lab")
	return r
}

func (r *researcher) write(name, text string) {
	r.t.Helper()
	file := filepath.Join(r.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *researcher) read(name string) string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.dir, name))
	if err != nil {
		r.t.Fatal(err)
	}
	return string(text)
}

func (r *researcher) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.ctx, name, args...)
	cmd.Dir = r.dir
	cmd.Env = r.env
	cmd.WaitDelay = 5 * time.Second // a child may hold its output
	return cmd
}

func (r *researcher) run(name string, args ...string) {
	r.t.Helper()
	if out, err := r.command(name, args...).CombinedOutput(); err != nil {
		r.t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
}

// background starts a command. The returned function waits for it to end.
func (r *researcher) background(name string, args ...string) (*os.Process, func() (string, error)) {
	var out strings.Builder
	cmd := r.command(name, args...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	wait := sync.OnceValues(func() (string, error) {
		err := cmd.Wait()
		return out.String(), err
	})
	r.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if out, _ := wait(); r.t.Failed() {
			r.t.Log(out)
		}
	})
	return cmd.Process, wait
}

// installPackage installs a copy of client/python, in which pip leaves files.
func (r *researcher) installPackage() {
	if err := os.CopyFS(filepath.Join(r.dir, "../clone"), os.DirFS("../../client/python")); err != nil {
		r.t.Fatal(err)
	}
	r.run(debianPython, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-deps", "--target", "../packages", "../clone")
}

// awaitTask waits until some task is as wanted.
func awaitTask(t *testing.T, ctx context.Context, cl *client.Client, what string, is func(client.Task) bool) {
	t.Helper()
	until(t, ctx, what, func(ctx context.Context) error {
		list, err := cl.ListPage(ctx, client.ListFilter{Limit: 1000})
		if err == nil && !slices.ContainsFunc(list.Tasks, is) {
			return errors.New("there is none")
		}
		return err
	})
}

// importPythonImage makes an image of Debian's Python and the file "marker".
const importPythonImage = `
library=$(python3 -c 'import os; print(os.path.dirname(os.__file__))')
shared=$(ldd /usr/bin/python3 $library/lib-dynload/*.so | grep -o '\s/[^ ]*' | sort -u)
tar -ch --ignore-failed-read --exclude 'config-*' --exclude test -f image.tar marker /usr/bin/python3 $library $shared
holdfast image import image.tar --name python:local
`

func TestInteropPython(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	r := newResearcher(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.installPackage()
	r.read("../packages/holdfast/py.typed")
	r.write("marker", "image")
	r.run("/bin/sh", "-ec", importPythonImage)
	r.run(debianPython, "../clone/tests/test_executor.py")
}

const featuresSnakefile = `
configfile: "config/config.yaml"
include: "rules/shout.smk"
SAMPLES = sorted(glob_wildcards("data/{sample}.txt").sample)

rule all:
    input: "results/report.txt", "results/parts.txt"

rule report:
    input: expand("loud/{sample}.txt", sample=SAMPLES), "reference.bin"
    output: "results/report.txt"
    threads: 2
    resources: mem_mb=600, runtime=5
    script: "scripts/report.py"

checkpoint split:
    output: directory("parts")
    shell: "mkdir parts; echo 1 >parts/x; echo 2 >parts/y"

rule join:
    input: lambda w: expand("parts/{p}", p=sorted(p for p in os.listdir(checkpoints.split.get().output[0]) if p[0] != "."))
    output: "results/parts.txt"
    shell: "cat {input} >{output}"

rule undeclared:
    output: "results/undeclared.txt"
    log: "logs/undeclared.log"
    shell: "cat .private >{output} 2>{log}"

rule slow:
    output: "never"
    shell: "sleep 600"
`

func TestInteropSnakemake(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}})
	cl := dial(t, c)
	r := newResearcher(t, ctx, c)
	for name, text := range map[string]string{
		"Snakefile":          featuresSnakefile,
		"config/config.yaml": "title: Report",
		".private":           "secret",
		"../disk/a.txt":      "one\n",
		"../disk/b c.txt":    "two\n",
		"reference.bin":      strings.Repeat("x", 3<<20),
		"rules/shout.smk": `
rule shout:
    input: "data/{sample}.txt"
    output: temp("loud/{sample}.txt")
    log: "logs/{sample}.log"
    shell: "tr a-z A-Z <{input:q} >{output:q}; echo $HOLDFAST_TASK_ID >{log:q}"
`,
		"scripts/report.py": `
*texts, reference = (open(name).read() for name in snakemake.input)
open(snakemake.output[0], "w").write(f"{snakemake.config['title']} {len(reference)}\n" + "".join(texts))
`,
	} {
		r.write(name, text)
	}
	if err := os.Symlink("../disk", filepath.Join(r.dir, "data")); err != nil {
		t.Fatal(err)
	}
	r.run(program, "snakemake", "profile", "../a profile")
	snakemake := []string{"--profile", "../a profile"}

	r.run(debianSnakemake, snakemake...)
	if got, want := r.read("results/report.txt")+r.read("results/parts.txt"), "Report 3145728\nONE\nTWO\n1\n2\n"; got != want {
		t.Errorf("the results are %q, want %q", got, want)
	}
	if log := r.read("logs/a.log"); !strings.HasPrefix(log, "t") {
		t.Errorf("the log is %q, want a task's ID", log)
	}
	if out, err := r.command(debianSnakemake, snakemake...).CombinedOutput(); err != nil || !strings.Contains(string(out), "Nothing to be done") {
		t.Errorf("a second run: %v\n%s", err, out)
	}

	out, err := r.command(debianSnakemake, append(snakemake, "undeclared")...).CombinedOutput()
	if log := r.read("logs/undeclared.log"); err == nil || !strings.Contains(log, "Permission denied") {
		t.Errorf("reading a hidden file that is not an input: %v, with the log %q\n%s", err, log, out)
	}

	process, wait := r.background(debianSnakemake, append(snakemake, "slow")...)
	awaitTask(t, ctx, cl, "the slow job to run", func(task client.Task) bool { return task.Name == "slow" && task.State == "running" })
	until(t, ctx, "Snakemake to know the job's ID", func(context.Context) error {
		_, err := os.Stat(filepath.Join(r.dir, ".snakemake/incomplete/bmV2ZXI=")) // "never" in base64
		return err
	})
	if err := process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	_, _ = wait()
	awaitTask(t, ctx, cl, "the slow job to be cancelled", func(task client.Task) bool { return task.Name == "slow" && task.State == "cancelled" })
	r.write("Snakefile", strings.Replace(featuresSnakefile, "sleep 600", "touch never", 1))
	r.run(debianSnakemake, append(snakemake, "slow")...)
	r.read("never")
}

// unreliable starts every task of the tests below. It fails on one node, and hangs on
// another until that node is killed.
const unreliable = `case $HOLDFAST_NODE in $FAILING) exit 1;; $DOOMED) sleep 600;; esac; `

const sweepSnakefile = `
ITEMS = sorted(map(int, glob_wildcards("items/{i}").i))

rule total:
    input: expand("squares/{i}", i=ITEMS)
    output: "total"
    shell: "` + unreliable + `cat {input} >{output}"

for first in range(0, 500, 50):
    rule:
        input: expand("items/{i}", i=range(first, first + 50))
        output: expand("squares/{i}", i=range(first, first + 50))
        shell: "` + unreliable + `for f in {input}; do echo $(($(cat $f) ** 2)) >squares/$(basename $f); done"
`

const sweepProgram = `
import sys, holdfast
with holdfast.Executor(python="./python", inputs=["python"], flags=sys.argv[1:]) as executor, open("total", "w") as total:
    for square in executor.map(lambda n: n * n, range(500)):
        print(square, file=total)
`

// TestInteropSweepsSurviveBadNodes runs 500 items on three nodes, of which one fails
// every task and another, the leader, is killed while it runs some.
func TestInteropSweepsSurviveBadNodes(t *testing.T) {
	var want strings.Builder
	for i := range 500 {
		fmt.Fprintln(&want, i*i)
	}
	for name, prepare := range map[string]func(r *researcher, flags []string) (command []string){
		"python": func(r *researcher, flags []string) []string {
			r.installPackage()
			r.write("python", "#!/bin/sh\n"+unreliable+"exec "+debianPython+` "$@"`)
			return append([]string{debianPython, "-c", sweepProgram}, flags...)
		},
		"snakemake": func(r *researcher, flags []string) []string {
			for i := range 500 {
				r.write(fmt.Sprint("items/", i), fmt.Sprintln(i))
			}
			r.write("Snakefile", sweepSnakefile)
			r.run(program, append([]string{"snakemake", "profile", "profile", "--", "--retry", "2"}, flags...)...)
			return []string{debianSnakemake, "--profile", "profile"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := bounded(t)
			c := start(t, ctx, cluster.Options{Env: []string{calm}})
			doomed, others := leader(t, ctx, c)
			cl := dial(t, c, others...)
			r := newResearcher(t, ctx, c)
			command := prepare(r, []string{"-e", "FAILING=" + others[0].ID, "-e", "DOOMED=" + doomed.ID})

			_, wait := r.background(command[0], command[1:]...)
			awaitTask(t, ctx, cl, "a task to fail", func(task client.Task) bool { return task.Failures > 0 })
			awaitTask(t, ctx, cl, "a task to run on the leader", func(task client.Task) bool { return task.State == "running" && task.Node == doomed.ID })
			kill(t, doomed)
			if _, err := wait(); err != nil {
				t.Fatal(err)
			}
			if got := r.read("total"); got != want.String() {
				t.Errorf("the result is wrong:\n%s", got)
			}
			awaitTask(t, ctx, cl, "a task that outlived its node", func(task client.Task) bool { return task.Lost > 0 && task.State == "succeeded" })
		})
	}
}

func TestInteropResearchToolsNeedNoGrants(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}})
	r := newResearcher(t, ctx, c)
	r.write("rules.cedar", `forbid (principal, action, resource) when { resource in [Grant::"env", Grant::"scratch"] };`)
	r.run(program, "policy", "set", "rules.cedar", "--token-file", "../admin")

	r.installPackage()
	r.run(debianPython, "-c", `import holdfast; assert len(set(holdfast.Executor().map(hash, "aa"))) == 1`)

	r.run(program, "snakemake", "profile", "../profile")
	profile := filepath.Join(r.dir, "../profile")
	dir, err := os.MkdirTemp("/var/tmp", "hfe2e-") // a workflow in /tmp asks for no scratch directory
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	r.dir = dir
	r.write("Snakefile", "rule:\n    output: '{name}.out'\n    shell: 'touch {output}'\n")
	out, err := r.command(debianSnakemake, "--profile", profile, "a.out", "b.out").CombinedOutput()
	if err != nil || strings.Count(string(out), "forbids scratch directories") != 1 {
		t.Errorf("got %v, want success and one warning:\n%s", err, out)
	}
}
