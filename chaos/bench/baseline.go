package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
)

const baselineInside = "baseline"

func baselineFigures() []figures.Figure {
	return []figures.Figure{
		{ID: "current/released", What: "commits, pipelined QUIC RPC, beside the released version", Unit: "x", Stat: figures.Median, Bound: figures.AtLeast, Target: 0.85},
		{ID: "current", What: "- this build", Unit: "/s", Stat: figures.Median},
		{ID: "released", What: "- the released version", Unit: "/s", Stat: figures.Median},
		{ID: "start/released", What: "holdfast version, beside the released version", Unit: "x", Stat: figures.Median, Bound: figures.AtMost, Target: 1.3},
		{ID: "start", What: "- this build", Unit: "ms", Stat: figures.Median},
	}
}

// runBaseline runs both builds in a private network namespace.
func runBaseline(ctx context.Context, b *bench) error {
	b.set.Define(baselineFigures()...)
	if b.baseline == "" {
		b.say(`not measured: add -baseline "$(.ci/baseline binary)"`)
		return nil
	}
	return b.insideHub(ctx, baselineInside)
}

func (b *bench) measureBaseline(ctx context.Context) error {
	b.set.Define(baselineFigures()...)
	if err := b.cliStart(ctx); err != nil {
		return err
	}
	builds := []struct{ id, binary string }{{"current", b.binary}, {"released", b.baseline}}
	for round := range b.repeat {
		got := map[string]float64{}
		for _, build := range builds {
			b.binary = build.binary
			err := b.with(ctx, func(c *cluster.Cluster, leader, _ *cluster.Node) error {
				d, err := rpc(ctx, config(c, leader), min(b.conns, b.clients), 1)
				if err != nil {
					return err
				}
				defer d.close()
				r, _, err := b.closed(ctx, c, b.clients, maxSingles, d.do)
				got[build.id] = r.Rate()
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", build.binary, err)
			}
		}
		slices.Reverse(builds) // neither always goes first
		got["current/released"] = got["current"] / got["released"]
		b.say("round %d: %s", round+1, compact(got))
		for id, v := range got {
			if err := b.set.Add(id, v); err != nil {
				return err
			}
		}
	}
	return nil
}

// cliStart alternates the two builds on a command that does nothing but start.
func (b *bench) cliStart(ctx context.Context) error {
	for range 40 * b.repeat {
		var took []float64
		for _, binary := range []string{b.binary, b.baseline} {
			begun := time.Now()
			if _, err := program(ctx, binary, "version"); err != nil {
				return err
			}
			took = append(took, milliseconds(time.Since(begun)))
		}
		if err := errors.Join(b.set.Add("start", took[0]), b.set.Add("start/released", took[0]/took[1])); err != nil {
			return err
		}
	}
	return nil
}

// runReleasedArray alternates the two builds on the arrays of the suite array.
func runReleasedArray(ctx context.Context, b *bench) error {
	if b.baseline == "" {
		b.say(`not measured: add -baseline "$(.ci/baseline binary)"`)
		return nil
	}
	current := b.binary
	defer func() { b.binary = current }()
	builds := []string{current, b.baseline}
	tasks := 2000
	if b.quick {
		tasks = 60
	}
	for _, batch := range []int{1, 50} {
		id := fmt.Sprintf("array-%d/released", batch)
		what := fmt.Sprintf("time of an array with --batch %d, beside the released version", batch)
		b.set.Define(figures.Figure{ID: id, What: what, Unit: "x", Stat: figures.Median, Bound: figures.AtMost, Target: 1.05})
		for range b.repeat {
			seconds := map[string]float64{}
			for _, binary := range builds {
				b.binary = binary
				took, err := b.holdfastArray(3, batch)(ctx, tasks)
				if err != nil {
					return fmt.Errorf("%s: %w", binary, err)
				}
				seconds[binary] = took.Seconds()
			}
			slices.Reverse(builds) // neither always goes first
			if err := b.set.Add(id, seconds[current]/seconds[b.baseline]); err != nil {
				return err
			}
		}
	}
	return nil
}
