package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
)

//go:embed daskpeer.py
var daskPeer string

// arrayRunner runs "/bin/echo x" a number of times, and collects the output.
type arrayRunner struct {
	id, what string
	target   float64 // of its ratio to Dask, or 0
	run      runFunc
}

type runFunc func(ctx context.Context, tasks int) (time.Duration, error)

func runArray(ctx context.Context, b *bench) error {
	runners := []arrayRunner{
		{"array-one", "run --array on one node", 2, b.holdfastArray(1, 0)},
		{"array", "run --array on three nodes", 1.7, b.holdfastArray(3, 0)},
		{"array-unbatched", "the same with --batch 1", 0, b.holdfastArray(3, 1)},
		{"array-batch", "the same with --batch 50", 0, b.holdfastArray(3, 50)},
		{"parallel", "GNU parallel -j4", 0, gnuParallel},
		{"dask", "Dask with three workers", 0, dask(1)},
		{"dask-batch", "Dask with 50 commands in a task", 0, dask(50)},
	}
	for _, r := range runners {
		ratio := figures.Figure{ID: r.id + "/xargs-echo", What: r.what + ", beside xargs -P4", Unit: "x", Stat: figures.Median}
		if r.target > 0 {
			b.set.Define(figures.Figure{ID: r.id + "/dask", What: r.what + ", beside Dask", Unit: "x", Stat: figures.Median, Bound: figures.AtLeast, Target: r.target})
		}
		b.set.Define(ratio, figures.Figure{ID: r.id, What: "- " + r.what, Unit: "/s", Stat: figures.Median})
	}
	b.set.Define(figures.Figure{ID: "xargs-echo", What: "- bare /bin/echo with xargs -P4", Unit: "/s", Stat: figures.Median})
	tasks := 2000
	if b.quick {
		tasks = 60
	}
	for round := range b.repeat {
		got := map[string]float64{}
		for _, r := range runners {
			took, err := r.run(ctx, tasks)
			if err != nil {
				return fmt.Errorf("%s: %w", r.what, err)
			}
			// Right after each, because the machine's speed drifts.
			bare, err := xargsEchoes(ctx, tasks)
			if err != nil {
				return err
			}
			got[r.id] = float64(tasks) / took.Seconds()
			got[r.id+"/xargs-echo"] = bare.Seconds() / took.Seconds()
			got["xargs-echo"] += float64(tasks) / bare.Seconds() / float64(len(runners))
		}
		for _, r := range runners {
			if r.target > 0 {
				got[r.id+"/dask"] = got[r.id+"/xargs-echo"] / got["dask/xargs-echo"]
			}
		}
		b.say("round %d: %s", round+1, compact(got))
		for id, v := range got {
			if err := b.set.Add(id, v); err != nil {
				return err
			}
		}
	}
	return nil
}

// timeEchoes times a program from its start until it has printed every task's line.
func timeEchoes(ctx context.Context, tasks int, name string, args ...string) (time.Duration, error) {
	begun := time.Now()
	out, err := program(ctx, name, args...)
	took := time.Since(begun)
	if err == nil && string(out) != strings.Repeat("x\n", tasks) {
		err = fmt.Errorf("%d tasks printed %d bytes instead of a line each", tasks, len(out))
	}
	return took, err
}

// holdfastArray leaves batches to the cluster if batch is 0.
func (b *bench) holdfastArray(nodes, batch int) runFunc {
	return func(ctx context.Context, tasks int) (_ time.Duration, err error) {
		c, err := b.start(ctx, true, func(o *cluster.Options) { o.Nodes = nodes })
		if err != nil {
			return 0, err
		}
		defer func() { err = errors.Join(err, stop(c, folder(c))) }()
		ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
		defer cancel()
		if _, err := b.echoArray(ctx, c, 20, batch); err != nil { // the first sandboxes warm the host
			return 0, err
		}
		return b.echoArray(ctx, c, tasks, batch)
	}
}

func (b *bench) echoArray(ctx context.Context, c *cluster.Cluster, tasks, batch int) (time.Duration, error) {
	return timeEchoes(ctx, tasks, "env", "HOLDFAST_TOKEN="+c.AdminToken, b.binary, "run", "--addr", c.Nodes[0].Addr, "--ca-pin", c.CAPin,
		"--array", fmt.Sprintf("1-%d", tasks), "--batch", strconv.Itoa(batch), "--", "/bin/echo", "x")
}

func xargsEchoes(ctx context.Context, tasks int) (time.Duration, error) {
	return timeEchoes(ctx, tasks, "sh", "-c", fmt.Sprintf("yes x | head -n %d | xargs -P4 -n1 /bin/echo", tasks))
}

func gnuParallel(ctx context.Context, tasks int) (time.Duration, error) {
	return timeEchoes(ctx, tasks, "sh", "-c", fmt.Sprintf("yes x | head -n %d | parallel -j4 /bin/echo", tasks))
}

// dask uses Debian's Python, which has the package python3-distributed.
func dask(batch int) runFunc {
	return func(ctx context.Context, tasks int) (time.Duration, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
		defer cancel()
		out, err := program(ctx, "/usr/bin/python3", "-c", daskPeer, strconv.Itoa(tasks), strconv.Itoa(batch))
		if err != nil {
			return 0, err
		}
		return time.ParseDuration(strings.TrimSpace(string(out)) + "s")
	}
}
