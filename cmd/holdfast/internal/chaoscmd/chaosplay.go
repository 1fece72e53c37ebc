//go:build linux && !clientonly

package chaoscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"holdfast/chaos/check"
	"holdfast/chaos/run"
	"holdfast/chaos/scenario"
	"holdfast/chaos/sim"
	"holdfast/cmd/holdfast/internal/cli"
)

// playFlags are the flags of 'chaos sim' that go with --scenario.
type playFlags struct {
	scenario string
	out      string
	length   time.Duration
}

// play runs a scenario in simulation, under one seed or under several until one
// does not hold.
func play(ctx context.Context, a *cli.App, o sim.Options, p playFlags, repeat repeater) error {
	could := func(err error) error { return cli.Exit(run.CodeCouldNotRun, err) }
	scn, err := findScenario(p.scenario)
	if err != nil {
		return could(err)
	}
	if p.length > 0 {
		if err := scn.Lasting(scenario.Duration(p.length)); err != nil {
			return could(err)
		}
	}
	if o.Seeds > 1 && p.out != "" {
		return cli.Usagef("--out %s is for one run: leave out --seeds, or --out", p.out)
	}
	if o.Module, err = sim.FindModule("."); err != nil {
		return could(err)
	}
	if !o.Trace {
		o.Out = io.Discard
	}
	b, err := sim.Build(ctx, o.Module)
	if err != nil {
		return could(err)
	}
	defer b.Close()
	for i := range max(o.Seeds, 1) {
		seed := o.Seed
		if seed == 0 && i == 0 {
			seed = scn.Seed
		}
		for seed == 0 {
			seed = rand.Uint64()
		}
		one := o
		one.Seed = seed
		dir := p.out
		if dir == "" {
			dir = newRunFolder(scn.Name+"-sim", seed)
		}
		a.Note("simulate %s with seed %d in %s", scn.Name, seed, dir)
		res, err := b.Play(ctx, scn, one, dir, a.Version, repeat(seed))
		switch {
		case errors.Is(err, context.Canceled):
			return cli.Silently(run.CodeHalted)
		case err != nil:
			return could(err)
		case res.Code == check.CodeHeld && i+1 < o.Seeds:
			continue
		}
		if err := a.Emit(res, func() { printChaos(a, a.Out, res) }); err != nil {
			return err
		}
		return cli.Silently(res.Code)
	}
	return nil
}

// newRunFolder names a folder for a run that was given none. What root has made
// nobody else can write to.
func newRunFolder(name string, seed uint64) string {
	all := "holdfast-chaos"
	if uid := os.Geteuid(); uid != 0 {
		all = fmt.Sprintf("holdfast-chaos-runs-%d", uid)
	}
	return filepath.Join(os.TempDir(), all, fmt.Sprintf("%s-%s-%d", time.Now().UTC().Format("20060102T150405"), name, seed))
}
