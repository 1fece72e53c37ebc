//go:build interop

//interop:apt git

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
)

// workflowCase is run locally and on a cluster, each in a directory of its own.
type workflowCase struct {
	name    string
	since   int               // the first major version of Snakemake that has its features
	files   map[string]string // from the directory in which Snakemake starts
	run     string            // a script in which smk is Snakemake; by default just that
	flags   []string          // of the profile
	varying string            // a file whose content differs between runs; its first line does not
	stops   string            // what the cluster's run must fail with, instead of giving the same files
}

// unusualFilesWorkflow makes a sparse file that is larger than its task's /work, and names that are not UTF-8.
const unusualFilesWorkflow = `
rule count:
    input: "made"
    output: "out"
    shell: "find made -type f -print0 | LC_ALL=C sort -z | xargs -0 cksum >out"
rule make:
    output: directory("made")
    shell: r"""n=$(printf 'caf\351'); mkdir -p made/$n; echo 1 >made/$n/$n; echo 2 >made/m.bin; truncate -s 150M made/m.bin"""
`

var workflowCases = []workflowCase{
	{name: "undeclared_files", files: map[string]string{"meta/sheet.tsv": "a\nb\n", "data/extra": "x\n", "Snakefile": `
SAMPLES = open("meta/sheet.tsv").read().split()
MODE = "with" if os.path.exists("data/extra") else "without"
rule:
    output: "out"
    params: samples=SAMPLES, mode=MODE
    shell: "echo {params} >out; cat data/extra >>out; stat -c '%s %a' data/extra >>out; ls empty >>out"
`}, run: "mkdir empty; smk"},

	{name: "sparse_and_latin1", flags: []string{"--memory", "256MiB"}, files: map[string]string{"Snakefile": unusualFilesWorkflow}},

	{name: "beyond_the_limit", flags: []string{"--max-tree-bytes", "100KiB"}, files: map[string]string{
		"big/seen": strings.Repeat("s", 200<<10), "big/read": strings.Repeat("r", 2<<20), "index/a": strings.Repeat("i", 300<<10), "index/.b": "b", ".private": "p", "Snakefile": `
SIZES = [os.path.getsize(f"big/{name}") for name in sorted(glob_wildcards("big/{name}").name)]
rule:
    input: "big/read", "index"
    output: "out"
    params: SIZES, os.path.isfile(".private")
    shell: "echo {params} >out; cat big/read index/a index/.b | cksum >>out"
`}},

	{name: "reading_beyond_the_limit", flags: []string{"--max-tree-bytes", "100KiB"}, stops: "cannot read big, which", files: map[string]string{
		"big": strings.Repeat("s", 200<<10), "Snakefile": `
rule:
    output: "out"
    shell: "cksum big >out"
`}},

	{name: "reading_as_root", flags: []string{"--writable"}, stops: "cannot read .private, which", files: map[string]string{".private": "p", "Snakefile": `
rule:
    output: "out"
    shell: "cksum .private >out"
`}},

	{name: "looking_outside", stops: "params of rule 1 in the task: False", files: map[string]string{"../flag": "", "Snakefile": `
rule:
    output: "out"
    params: os.path.exists("../flag")
    shell: "echo {params} >out"
`}},

	{name: "glob_outside", stops: "command of rule 1 in the task: echo  >out", files: map[string]string{"../shared/a.txt": "", "Snakefile": `
import glob
FOUND = glob.glob("../shared/*.txt")
rule:
    output: "out"
    shell: "echo {FOUND} >out"
`}},

	{name: "wildcards_ignored", stops: "on this machine: echo a >out", files: map[string]string{"raw/a.txt": "", "raw/b": "", ".holdfastignore": "raw/*.txt", "Snakefile": `
FOUND = glob_wildcards("raw/{s}.txt").s
rule:
    output: "out"
    shell: "echo {FOUND} >out"
`}},

	{name: "walk_ignored", stops: "differs from its plan", files: map[string]string{"raw/a": "", ".holdfastignore": "raw", "Snakefile": `
FOUND = list(os.walk("raw"))
rule:
    output: "out"
    shell: "echo {FOUND:q} >out"
`}},

	{name: "withheld_from_snakefile", stops: "on this machine: echo .params.ini", files: map[string]string{".params.ini": "[p]", "Snakefile": `
import configparser
FOUND = configparser.ConfigParser().read(".params.ini")
rule:
    output: "out"
    shell: "echo {FOUND} >out"
`}},

	{name: "withheld_from_shell", stops: "tried to read data/b, which", files: map[string]string{"data/a": "a", "data/b": "b", "Snakefile": `
rule:
    output: "out"
    shell: "for f in data/*; do echo $(wc -c <$f); done >out"
`}, run: "chmod 755 . data data/a; smk"},

	{name: "withheld_in_log", stops: "tried to read .private, which", files: map[string]string{".private": "p", "Snakefile": `
rule:
    output: "out"
    log: "log"
    shell: "cat .private >out 2>log || true"
`}},

	{name: "variable_unset", stops: "in the task: echo default", files: map[string]string{"Snakefile": `
T = os.environ.get("THRESH", "default")
rule:
    output: "out"
    shell: "echo {T} >out"
`}, run: "THRESH=5 smk"},

	{name: "variable_in_run_block", stops: "variable threshold of rule 1 in the task", files: map[string]string{"Snakefile": `
T = os.environ.get("THRESH", "default")
def threshold():
    return T
rule:
    output: "out"
    run: print(threshold(), file=open("out", "w"))
`}, run: "THRESH=5 smk"},

	{name: "order_of_a_set", stops: "input of rule 1 as planned", files: map[string]string{"Snakefile": `
rule:
    input: list({str(n) for n in range(120)})
    output: "out"
    shell: "echo {input} >out"
`}, run: "touch $(seq 0 119); smk"},

	// The first job adds a file that matches the pattern, and the others form a group.
	{name: "order_of_a_glob", files: map[string]string{"Snakefile": `
import pathlib
S = glob_wildcards("d/{s}.txt").s
localrules: label
rule label:
    input: "third"
    output: "out"
    run:
        assert open("third").read().split() == S * 4
        shell("touch out")
rule first:
    input: lambda _: pathlib.Path("d").glob("?.txt")
    output: temp("d/first.txt")
    shell: "cat {input} >{output}"
rule second:
    input: "d/first.txt", expand("d/{s}.txt", s=S)
    output: temp("second")
    group: "g"
    shell: "cat {input} >{output}; echo {S} >>{output}"
rule third:
    input: "second"
    output: temp("third")
    group: "g"
    run: shell("cat second >third; echo {S} >>third")
`}, run: "mkdir d; for s in c a f b e d; do echo $s >d/$s.txt; done; LOCAL_FLAGS=--force-use-threads smk"},

	{name: "dotenv", stops: ".env, which", files: map[string]string{".env": "A=1", "Snakefile": `
rule:
    output: "out"
    shell: "if [ -f .env ]; then . ./.env; fi; echo ${{A-}} >out"
`}},

	{name: "git", stops: "the job ran git", files: map[string]string{"Snakefile": `
rule:
    output: "out"
    shell: "git describe 2>/dev/null >out || echo unknown >out"
`}, run: "git init -q ..; smk"},

	{name: "links_and_listed_paths", files: map[string]string{"raw/inner": "i", "../disk/outer": "o", "../big/old": "", "Snakefile": `
rule:
    input: "a", "b"
    output: "results/out", "latest"
    params: tmp=lambda _, resources: resources.tmpdir, threads=lambda _, threads: threads
    shell: "basename -a $(readlink -f {input}) | cat - {input} $(cat list) >results/out; ln -s results/out latest"
`}, run: `ln -s raw/inner a; ln -s ../disk/outer b; ln -s ../big results; echo "$PWD/raw/inner" >list; smk; cmp latest results/out; rm list results latest`},

	{name: "changing_undeclared", stops: "changed or removed notes,", files: map[string]string{"notes": "old", "Snakefile": `
rule:
    output: "out"
    shell: "echo new >notes; touch out"
`}},

	{name: "harmless_lookups", files: map[string]string{"a.txt": "", "raw/b": "", ".git/c": "", ".params.ini": "[p]", ".holdfastignore": "raw", "Snakefile": `
import configparser, glob, time
from pathlib import Path
envvars: "THRESH"
os.environ["OWN"] = "own"
os.environ.setdefault("LEVEL", "1")
with open("stamp", "w") as stamp:
    print(time.time(), file=stamp)
SEEN = [os.getenv(name) for name in ("THRESH", "OWN", "ABSENT")] + list(os.environ.copy())[:0]
SEEN += glob.glob("*.txt") + glob_wildcards("{s}.txt").s + [str(p) for p in Path().rglob("*.txt")]
SEEN += configparser.ConfigParser().read([".params.ini", ".absent.ini"])
rule:
    output: "out"
    input: ".params.ini"
    shell: "echo {SEEN} >out"
`}, run: "THRESH=5 smk; rm stamp"},

	{name: "update", since: 8, flags: []string{"--max-tree-bytes", "0"}, files: map[string]string{"notes": "old\n", "Snakefile": `
rule add:
    output: update("notes")
    shell: "echo new >>notes"
`}, run: "smk --force add"},

	{name: "checkpoint", files: map[string]string{"seed": "s\n", "Snakefile": `
rule gather:
    input: lambda w: expand("loud/{p}", p=sorted(glob_wildcards(checkpoints.split.get().output[0] + "/{p}.txt").p))
    output: "out"
    log: "run.seen"
    shell: "cat {input} >out; cat parts/run >run.seen"
rule prepare:
    input: "seed"
    output: "prepared"
    shell: "cp seed prepared"
checkpoint split:
    input: "prepared"
    output: directory("parts")
    shell: "mkdir parts; echo a >parts/x.txt; echo b >parts/y.txt; date +%N >parts/run"
rule shout:
    input: "parts/{p}.txt"
    output: "loud/{p}"
    shell: "tr a-z A-Z <{input} >{output}"
`}, run: "smk; cmp parts/run run.seen; rm out; touch prepared; smk; cmp parts/run run.seen; rm parts/run run.seen"},

	{name: "seventy_outputs", files: map[string]string{"parts/mine": "mine\n", "Snakefile": `
rule:
    output: expand("parts/{i}", i=range(68)), "top", directory("tree"), "odd*name"
    shell: "for i in $(seq 0 67); do echo $i >parts/$i; done; echo t >top; mkdir -p tree/a; echo b >tree/a/b; echo o >'odd*name'; test -z ${{HOLDFAST_TASK_ID-}} || echo theirs >parts/theirs"
`}},

	{name: "five_thousand", files: map[string]string{"Snakefile": `
rule gather:
    input: expand("parts/{i}", i=range(5000))
    output: "out"
    shell: "cat parts/* | sort -n >out"
rule scatter:
    output: expand("parts/{i}", i=range(5000))
    shell: "for i in $(seq 0 4999); do echo $i >parts/$i; done"
`}, run: "smk --drop-metadata"},

	{name: "group", files: map[string]string{"Snakefile": `
rule all:
    input: "c/x y", "c/z"
rule a:
    output: temp("a/{s}")
    log: "logs/{s}"
    group: "g"
    shell: "echo {wildcards.s} | tee {log:q} >{output:q}"
rule b:
    input: "a/{s}"
    output: "b/{s,[a-z ]+}"
    group: "g"
    shell: "rev {input:q} >{output:q}"
rule c:
    input: "b/{s}"
    output: "c/{s}"
    group: "g"
    shell: "tr a-z A-Z <{input:q} >{output:q}"
`}},

	{name: "pipe", files: map[string]string{"Snakefile": `
rule read:
    input: "stream"
    output: "out"
    shell: "sort -r <stream >out"
rule write:
    output: pipe("stream")
    shell: "seq 3 >stream"
`}},

	{name: "configfile", files: map[string]string{"../site.yaml": "a: site\n", "deep/er/run.yaml": "b: run\n", "../common.smk": "C = 'common'\n", "Snakefile": `
include: "../common.smk"
rule:
    output: "out"
    shell: "echo {config[a]} {config[b]} {config[dose]} {C} >out"
`}, run: "smk --configfile ../site.yaml deep/er/run.yaml --config dose=4"},

	{name: "workdir", files: map[string]string{"config.yaml": "dir: run\n", "data/in": "in\n", "scripts/copy.py": "open(snakemake.output[0], 'w').write(open(snakemake.input[0]).read())\n", "Snakefile": `
configfile: "config.yaml"
workdir: config["dir"]
rule:
    input: "../data/in"
    output: "out"
    script: "scripts/copy.py"
`}},

	{name: "absolute_paths", files: map[string]string{"../results/in": "in\n", "Snakefile": `
configfile: "config.yaml"
workdir: config["dir"]
rule:
    input: config["dir"] + "/in"
    output: config["dir"] + "/new/out"
    shell: "cp {input:q} {output:q}"
`}, run: `echo "dir: $(dirname "$PWD")/results" >config.yaml; smk; rm config.yaml`},

	{name: "directory_flag", files: map[string]string{"../project/in": "in\n", "workflow/lib.sh": "rev in\n", "workflow/Snakefile": `
rule:
    output: "out"
    shell: "sh {workflow.basedir:q}/lib.sh >out"
`}, run: "smk --directory ../project"},

	{name: "benchmark_and_memory", varying: "times/a.tsv", files: map[string]string{"Snakefile": `
rule all:
    input: "out/a"
rule timed:
    output: "out/{s}"
    benchmark: "times/{s}.tsv"
    shell: "test -z ${{HOLDFAST_TASK_ID-}} || test {resources.mem_mb} -gt 100; echo done >{output}"
`}, run: "LOCAL_FLAGS=--default-resources smk"},

	{name: "rerun", files: map[string]string{"names": "a b\n", "Snakefile": `
rule:
    input: "names"
    output: directory("made"), "link"
    resources: mem_mb=0
    shell: "mkdir made; cd made; touch $(cat ../names); ln -s names ../link"
`}, run: "smk; echo b c >names; smk --forceall"},
}

// TestInteropWorkflowsGiveTheSameFiles uses Debian's Snakemake, or the one that
// TESTED_SNAKEMAKE names. That must be below /usr, where tasks see it.
func TestInteropWorkflowsGiveTheSameFiles(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	t.Cleanup(cancel)
	snakemake := cmp.Or(os.Getenv("TESTED_SNAKEMAKE"), debianSnakemake)
	path := "PATH=" + filepath.Dir(snakemake) + ":/usr/bin:/bin"
	user := newResearcher(t, ctx, start(t, ctx, cluster.Options{Env: []string{calm}}))
	user.env = append(user.env, path)
	out, err := user.command(snakemake, "--version").Output()
	major, _, _ := strings.Cut(string(out), ".")
	version, _ := strconv.Atoi(major)
	if version == 0 {
		t.Fatalf("the version of Snakemake is %q: %v", out, err)
	}
	t.Logf("Snakemake %s", out)
	// Not in /tmp, where a task can make any path by itself.
	top, err := os.MkdirTemp("/var/tmp", "hfe2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(top) })

	for _, c := range workflowCases {
		t.Run(c.name, func(t *testing.T) {
			if version < c.since {
				t.Skipf("needs Snakemake %d", c.since)
			}
			t.Parallel()
			profile := filepath.Join(top, c.name, "profile")
			run := func(place, flags string) (files map[string]string, output string, err error) {
				r := &researcher{t: t, ctx: ctx, dir: filepath.Join(top, c.name, place, "flow"), env: user.env}
				for name, text := range c.files {
					r.write(name, text)
				}
				script := fmt.Sprintf(`smk() { snakemake "$@" %s; }; %s`, flags, cmp.Or(c.run, "smk"))
				out, err := r.command("/bin/sh", "-ec", script).CombinedOutput()
				return readTree(t, filepath.Dir(r.dir), c.varying), string(out[max(0, len(out)-6000):]), err
			}
			(&researcher{t: t, ctx: ctx, dir: top, env: user.env}).run(program, slices.Concat(
				[]string{"snakemake", "profile", profile, "--snakemake-version", major, "--", "-e", path}, c.flags)...)

			got, output, err := run("cluster", "--profile "+profile)
			if c.stops != "" {
				if _, made := got["flow/out"]; err == nil || made || !strings.Contains(output, c.stops) {
					t.Errorf("got %v, want it to stop with %q:\n%s", err, c.stops, output)
				}
				return
			}
			if err != nil {
				t.Fatalf("on the cluster: %v\n%s", err, output)
			}
			want, localOutput, err := run("local", "$LOCAL_FLAGS --cores 2")
			if err != nil {
				t.Fatalf("locally: %v\n%s", err, localOutput)
			}
			if maps.Equal(got, want) {
				return
			}
			for name, text := range want {
				if other, ok := got[name]; ok && other == text {
					delete(got, name)
					delete(want, name)
				}
			}
			t.Errorf("the cluster made %.200q, want %.200q\n%s", got, want, output)
		})
	}
}

func TestInteropSnakemakeExampleOfTheManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/run/snakemake.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "## An example")
	block := func(n int) string {
		_, text, _ := strings.Cut(strings.Split(example, "```")[2*n+1], "\n")
		return text
	}
	ctx := bounded(t)
	r := newResearcher(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.write("Snakefile", block(0))
	r.run("/bin/sh", "-ec", block(1))
	if got, want := r.read("table.txt"), block(2); got != want {
		t.Errorf("the table is %q, want %q", got, want)
	}
}

// readTree returns the content of the files in dir, without Snakemake's own.
func readTree(t *testing.T, dir, varying string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			if err == nil && entry.Name() == ".snakemake" {
				return fs.SkipDir
			}
			return err
		}
		name := file[len(dir)+1:]
		text, err := os.ReadFile(file)
		files[name] = string(text)
		if name == "flow/"+varying {
			files[name], _, _ = strings.Cut(files[name], "\n")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
