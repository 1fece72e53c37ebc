package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	"holdfast/chaos/proc"
)

// shortTaskRounds is the most that -repeat gives. It keeps the suite under five minutes, and lets each build go first as often.
const shortTaskRounds = 4

// shortTaskCosts are milliseconds of CPU time. goal bounds their ratio to those of 0.12.0.
var shortTaskCosts = []struct {
	id, what string
	goal     float64
}{
	{"echo", "an echo task, of all processes", 0.80},
	{"files-1", "a task with an image, an input and an output, on one node", 0.72},
	{"files-3", "the same on three nodes", 0.65},
	{"squeue", "squeue, of the client", 0.48},
	{"sbatch", "sbatch, of the client", 0.45},
	{"job", "sbatch with its job", 0.58},
	{"version", "holdfast version", 0.89},
}

// costs are one build's measurements in one round, by ID.
type costs map[string]float64

// runShortTasks alternates the two builds. It takes the whole machine's CPU time, so nothing else may run.
func runShortTasks(ctx context.Context, b *bench) error {
	if b.baseline == "" {
		b.say(`not measured: add -baseline "$(.ci/baseline binary 12)"`)
		return nil
	}
	current := b.binary
	defer func() { b.binary = current }()
	builds := []string{current, b.baseline}
	for round := range min(b.repeat, shortTaskRounds) {
		got := map[string]costs{current: {}, b.baseline: {}}
		for _, measure := range []func(context.Context, costs) error{b.costsOnOneNode, b.costsOnThreeNodes, b.costsOfCommands} {
			for _, b.binary = range builds {
				if err := measure(ctx, got[b.binary]); err != nil {
					return fmt.Errorf("%s: %w", b.binary, err)
				}
			}
		}
		slices.Reverse(builds) // neither always goes first
		b.say("round %d: %s; released: %s", round+1, compact(got[current]), compact(got[b.baseline]))
		if err := b.addShortTasks(got[current], got[b.baseline]); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) addShortTasks(current, released costs) error {
	var failed error
	add := func(f figures.Figure, value float64) {
		f.ID, f.Stat = "short/"+f.ID, figures.Median
		b.set.Define(f)
		failed = errors.Join(failed, b.set.Add(f.ID, value))
	}
	addBoth := func(id, what, unit string) {
		add(figures.Figure{ID: id + "/current", What: "- " + what + "this build", Unit: unit}, current[id])
		add(figures.Figure{ID: id + "/released", What: "- " + what + "the released version", Unit: unit}, released[id])
	}
	for _, c := range shortTaskCosts {
		what := "CPU time of " + c.what + ", beside the released version"
		add(figures.Figure{ID: c.id, What: what, Unit: "x", Bound: figures.AtMost, Target: c.goal}, current[c.id]/released[c.id])
		addBoth(c.id, "", "ms")
	}
	const rate = "rate of echo tasks on one node, beside the released version"
	add(figures.Figure{ID: "rate", What: rate, Unit: "x", Bound: figures.AtLeast, Target: 1.6}, current["rate"]/released["rate"])
	addBoth("rate", "", "/s")
	addBoth("xargs", "beside xargs -P4: ", "x")
	addBoth("idle", "idle share of the CPUs: ", "x")
	return failed
}

// machineCost returns the CPU time of the whole machine during some work, and its duration.
func machineCost(work func() error) (cpu, wall time.Duration, err error) {
	before, err := proc.Host()
	if err != nil {
		return 0, 0, err
	}
	begun := time.Now()
	if err := work(); err != nil {
		return 0, 0, err
	}
	wall = time.Since(begun)
	after, err := proc.Host()
	return after - before, wall, err
}

func (b *bench) costsOnOneNode(ctx context.Context, got costs) (err error) {
	c, err := b.start(ctx, true, func(o *cluster.Options) { o.Nodes = 1 })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	tasks := 2000
	if b.quick {
		tasks = 60
	}
	if _, err := b.echoArray(ctx, c, 20, 0); err != nil { // the first sandboxes warm the host
		return err
	}
	cpu, wall, err := machineCost(func() error {
		_, err := b.echoArray(ctx, c, tasks, 0)
		return err
	})
	if err != nil {
		return err
	}
	bare, err := xargsEchoes(ctx, tasks)
	if err != nil {
		return err
	}
	maps.Copy(got, costs{
		"echo": milliseconds(cpu) / float64(tasks), "rate": float64(tasks) / wall.Seconds(),
		"xargs": bare.Seconds() / wall.Seconds(), "idle": max(0, 1-cpu.Seconds()/wall.Seconds()/float64(runtime.NumCPU())),
	})
	got["files-1"], err = b.costOfFiles(ctx, c)
	return err
}

func (b *bench) costsOnThreeNodes(ctx context.Context, got costs) (err error) {
	c, err := b.start(ctx, true, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	got["files-3"], err = b.costOfFiles(ctx, c)
	return err
}

func (b *bench) costOfFiles(ctx context.Context, c *cluster.Cluster) (float64, error) {
	if _, err := b.timeScript(ctx, c, raiseFileRate+smallFilesSetup); err != nil {
		return 0, err
	}
	cpu, _, err := machineCost(func() error {
		_, err := b.timeScript(ctx, c, fmt.Sprintf(copyInTasks, ""))
		return err
	})
	return milliseconds(cpu) / float64(b.smallFiles()), err
}

func (b *bench) costsOfCommands(ctx context.Context, got costs) (err error) {
	calls := 100
	if b.quick {
		calls = 10
	}
	user, err := newPeerNode()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, user.close()) }()
	c, err := b.startForSbatch(ctx, user, slices.Max(sbatchSlots))
	if c != nil {
		defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	}
	if err != nil {
		return err
	}
	// perCall returns the mean CPU time of a command's own process.
	perCall := func(times int, name string, args ...string) (float64, error) {
		var cpu time.Duration
		for range times {
			cmd := user.command(ctx, filepath.Join(user.dir, name), args...)
			if out, err := cmd.CombinedOutput(); err != nil {
				return 0, fmt.Errorf("%s: %w\n%s", name, err, out)
			}
			cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		}
		return milliseconds(cpu) / float64(times), nil
	}
	runJobs := func(jobs int, output string) (err error) {
		if got["sbatch"], err = perCall(jobs, "sbatch", "--quiet", "--output="+output, "--open-mode=append", "--wrap=/bin/echo x"); err != nil {
			return err
		}
		return user.awaitReady(ctx, func() error {
			if out, _ := os.ReadFile(filepath.Join(user.dir, output)); string(out) != strings.Repeat("x\n", jobs) {
				return fmt.Errorf("%d jobs have printed %q", jobs, out)
			}
			return nil
		})
	}
	if err := runJobs(3, "warm"); err != nil {
		return err
	}
	cpu, _, err := machineCost(func() error { return runJobs(calls, "out") })
	if err != nil {
		return err
	}
	got["job"] = milliseconds(cpu) / float64(calls)
	if got["squeue"], err = perCall(calls, "squeue"); err != nil {
		return err
	}
	got["version"], err = perCall(calls, "holdfast", "version")
	return err
}
