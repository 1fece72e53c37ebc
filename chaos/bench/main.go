package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/chaos/fault/launch"
)

// options are what the command line says.
type options struct {
	binary    string // holdfast
	baseline  string // the released holdfast
	peer      string // the load of etcd
	nodeTest  string // the test binary of package node
	boxTest   string // the test binary of package sandbox
	dir       string // folder for everything
	out       string // JSON of the results
	run       *regexp.Regexp
	quick     bool
	strict    bool
	child     string // netns: this process measures one suite inside it
	repeat    int
	clients   int
	conns     int
	warmup    time.Duration
	duration  time.Duration
	tasks     int // of the suite of a full queue
	chunks    int
	chunksFor time.Duration
	kills     int
	cuts      int
	soak      time.Duration
	soakers   int
	hogs      int
	outages   int
	lost      string
}

// suite is a number of figures that are measured together.
type suite struct {
	name, what string
	run        func(context.Context, *bench) error
}

func suites() []suite {
	return append([]suite{
		{"inprocess", "commits and lives in one process, beside the stock library", runInProcess},
		{"commits", "commits over the network, beside etcd", runCommits},
		{"baseline", "commits, beside the released version", runBaseline},
		{"isolation", "one sandbox, beside bubblewrap, crun, runc and none", runIsolation},
		{"sandbox", "lives of tasks in real sandboxes", runSandbox},
		{"schedulers", "a lone task and an array, beside Slurm and Nomad", runSchedulers},
		{"sbatch", "a loop of sbatch calls, and squeue with a long queue, beside Slurm", runSbatch},
		{"array", "an array with its output, beside xargs, GNU parallel and Dask", runArray},
		{"analysis", "a computation, and a large unchanged input", runWork},
		{"pipeline", "a pipeline's second run, beside its first", runPipeline},
		{"million", "a full queue: memory, restart, snapshots", runMillion},
		{"chunks", "many chunks in a bucket: CPU time, memory, restart, failover, deletion", runChunks},
		{"failover", "the leader's death between network namespaces", runFailover},
		{"outages", "time without writes when the leader is lost, beside etcd", runOutages},
		{"dev", "the one-node cluster for one person", runDev},
		{"workspaces", "idle workspaces, and creating, saving and forking one, beside runc and cp", runWorkspaces},
		{"busy-node", "creating a workspace while tasks use every CPU, beside an idle node", runBusyNode},
		{"released-array", "arrays of short tasks, beside the released version", runReleasedArray},
		{"short-tasks", "CPU time of short tasks and of commands, beside the released version", runShortTasks},
		{"saves", "a node's first fork, copying files, and SQLite under automatic saves", runSaves},
		{"volumes", "a start with a large volume, and publishing a small change", runVolumes},
		{"cpu-cost", "CPU time of large inputs, outputs and forwarded ports, beside TLS", runCPUCost},
		{"soak", "false elections and refusals under full load", runSoak},
	}, transferSuites()...)
}

func main() {
	launch.RunIfChild()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := execute(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		os.Exit(1)
	}
}

// quick is what -quick stands for.
var quick = map[string]string{
	"repeat": "1", "warmup": "300ms", "duration": "1s", "tasks": "20000", "chunks": "20000", "chunks-for": "5s",
	"kills": "2", "cuts": "1", "outages": "1", "soak": "5s", "soak-clients": "64",
}

func parse(args []string, help io.Writer) (options, error) {
	o := options{run: regexp.MustCompile("")}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(help)
	f.Usage = func() {
		fmt.Fprintln(help, "usage: bench [flags]; the suites are:")
		for _, s := range suites() {
			fmt.Fprintf(help, "  %-19s %s\n", s.name, s.what)
		}
		f.PrintDefaults()
	}
	f.Func("run", "measure the suites whose name this regular `expression` matches", func(s string) (err error) {
		o.run, err = regexp.Compile(s)
		return err
	})
	f.StringVar(&o.binary, "binary", "bin/holdfast", "holdfast")
	f.StringVar(&o.baseline, "baseline", "", "the released holdfast, from .ci/baseline binary")
	f.StringVar(&o.peer, "peer", "bin/bench-peer", "the load of etcd")
	f.StringVar(&o.nodeTest, "node-test", "bin/node.test", "the test binary of package node")
	f.StringVar(&o.boxTest, "sandbox-test", "bin/sandbox.test", "the test binary of package sandbox")
	f.StringVar(&o.dir, "dir", os.TempDir(), "directory for the data, on the disk that is to be measured")
	f.StringVar(&o.out, "out", "bin/bench-results.json", "file for the results; the table is beside it")
	f.BoolVar(&o.quick, "quick", false, "one short run of everything, to see that it works")
	f.BoolVar(&o.strict, "strict", false, "fail if a target is not reached")
	f.StringVar(&o.child, "netns", "", "for the program's own use")
	f.IntVar(&o.repeat, "repeat", 5, "rounds of what is compared")
	f.IntVar(&o.clients, "clients", 256, "clients of the comparisons")
	f.IntVar(&o.conns, "conns", 8, "connections that they share, on either side")
	f.DurationVar(&o.warmup, "warmup", 2*time.Second, "load before each measurement")
	f.DurationVar(&o.duration, "duration", 5*time.Second, "of each measurement")
	f.IntVar(&o.tasks, "tasks", 1_000_000, "tasks of the full queue")
	f.IntVar(&o.chunks, "chunks", 2_000_000, "stored chunks")
	f.DurationVar(&o.chunksFor, "chunks-for", 10*time.Minute, "how long their server is measured")
	f.IntVar(&o.kills, "kills", 100, "leaders to kill")
	f.IntVar(&o.cuts, "cuts", 50, "leaders to cut off, and to stop")
	f.IntVar(&o.outages, "outages", 50, "leaders to lose in each way, of each cluster that is compared")
	f.StringVar(&o.lost, "lost", "", "ways to lose them, apart by commas: kill, stop, cut, disk, leave (default all)")
	f.DurationVar(&o.soak, "soak", 10*time.Minute, "of the soak")
	f.IntVar(&o.soakers, "soak-clients", 2048, "HTTP clients of the soak")
	f.IntVar(&o.hogs, "soak-hogs", runtime.NumCPU(), "processes that burn a core beside the soak")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q; see -help", f.Arg(0))
	}
	if o.quick { // what was not said
		set := map[string]bool{}
		f.Visit(func(f *flag.Flag) { set[f.Name] = true })
		for name, value := range quick {
			if !set[name] {
				_ = f.Set(name, value) // constants that parse
			}
		}
	}
	if o.repeat < 1 || o.clients < 1 || o.conns < 1 || o.duration <= 0 || o.tasks < 1000 || o.chunks < 4000 || o.chunksFor <= 0 || o.kills < 1 || o.cuts < 1 || o.outages < 1 || o.soakers < 1 {
		return o, errors.New("counts and durations must be positive, tasks at least 1,000, and chunks at least 4,000")
	}
	for id := range strings.SplitSeq(o.lost, ",") {
		if o.lost != "" && !slices.ContainsFunc(losses(), func(l loss) bool { return l.id == id }) {
			return o, fmt.Errorf("-lost %s: there is no way %q to lose a leader; see -help", o.lost, id)
		}
	}
	return o, nil
}

// tasksLang is the LANG of every task. Loading that locale is a large part of the cost of a program such as echo.
const tasksLang = "C.UTF-8"

// useTasksLocale gives the compared programs the locale of tasks.
func useTasksLocale() error {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "LC_") {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	return os.Setenv("LANG", tasksLang)
}

func execute(ctx context.Context, args []string, out, log io.Writer) error {
	o, err := parse(args, log)
	if err != nil {
		return err
	}
	if err := useTasksLocale(); err != nil {
		return err
	}
	b, err := newBench(o, log)
	if err != nil {
		return err
	}
	defer b.close()
	if o.child != "" {
		return b.measureInside(ctx, out)
	}
	machine := describe(ctx, o)
	b.say("%s", strings.Join(machine.Lines(), "; "))
	var failed []error
	for _, s := range suites() {
		if !o.run.MatchString(s.name) || ctx.Err() != nil {
			continue
		}
		b.say("== %s: %s", s.name, s.what)
		begun := time.Now()
		if err := s.run(ctx, b); err != nil {
			failed = append(failed, fmt.Errorf("suite %s: %w", s.name, err))
			b.say("suite %s failed: %v", s.name, err)
		}
		b.say("== %s took %v", s.name, time.Since(begun).Round(time.Second))
		if err := b.write(machine); err != nil { // a later suite may be interrupted
			return err
		}
	}
	if err := b.print(out, machine); err != nil {
		return err
	}
	if o.strict {
		failed = append(failed, b.missed())
	}
	return errors.Join(append(failed, ctx.Err())...)
}
