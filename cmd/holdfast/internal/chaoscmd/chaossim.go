//go:build linux && !clientonly

package chaoscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/chaos/check"
	"holdfast/chaos/run"
	"holdfast/chaos/selftest"
	"holdfast/chaos/sim"
	"holdfast/cmd/holdfast/internal/cli"
)

const fromSource = `Run this inside the holdfast source tree, with Go installed: the simulated clock
(testing/synctest) is available only in Go tests.`

func chaosSimCmd(a *cli.App) *cobra.Command {
	var o sim.Options
	var p playFlags
	c := &cobra.Command{
		Use: "sim", Short: "Run and check seeded cluster simulations", Args: cli.ExactArgs(0),
		Long: `Run whole clusters in one process on a simulated clock. Raft, the state machine,
scheduler, leases and workers are real; the network, disks, clocks and sandboxes
are simulated. A seed, random by default, determines the configuration, faults
and workload. Each failing seed is printed with a command to reproduce it, and
the search continues. Ctrl-C stops it and prints the findings so far.

` + fromSource + `

Native runs depend on the Go scheduler, so a finding may take several tries to
reproduce. 'chaos replay' is deterministic.

Exits with 0 if everything held, 1 if a promise was broken or a run crashed, 3
if it could not run, and 5 if it was halted.

--scenario takes the same files as 'chaos run', with the same reports and exit
codes. Faults that cannot be simulated are reported as not exercised; 'chaos
validate' lists them.`,
		Example: "  holdfast chaos sim --for 60s\n  holdfast chaos sim --simulated 500h\n  holdfast chaos sim --seed 47 --span 60s --trace\n  holdfast chaos sim --scenario power-all --seeds 10",
		RunE: func(c *cobra.Command, _ []string) error {
			if o.Seeds < 0 || o.Simulated < 0 || o.For <= 0 || o.Span <= 0 {
				return cli.Usagef("--seeds, --simulated, --for and --span must be above 0")
			}
			o.Out = simOut(a)
			repeat := repeating(c, nil, "scenario", "span", "without")
			if p.scenario != "" {
				if c.Flags().Changed("span") {
					p.length = o.Span
				}
				return play(c.Context(), a, o, p, repeat)
			}
			return simulate(c.Context(), a, o, sim.Run, repeat)
		},
	}
	f := c.Flags()
	f.Uint64Var(&o.Seed, "seed", 0, "run only this seed")
	f.IntVar(&o.Seeds, "seeds", 0, "number of random seeds to run")
	f.DurationVar(&o.For, "for", 10*time.Second, "run random seeds for this long")
	f.DurationVar(&o.Simulated, "simulated", 0, "run random seeds until this much time has been simulated")
	f.DurationVar(&o.Span, "span", time.Minute, "simulated duration of each run's fault phase")
	f.BoolVar(&o.Trace, "trace", false, "print everything that happens")
	f.StringArrayVar(&o.Without, "without", nil, "disable a kind of fault (repeatable)")
	f.StringVar(&p.scenario, "scenario", "", "scenario to run: a built-in name or a file; with --seeds, stop at the first failure")
	f.StringVar(&p.out, "out", "", "with --scenario: directory for the run (default a new one in the temporary directory)")
	c.MarkFlagsMutuallyExclusive("seed", "seeds", "for", "simulated")
	_ = c.RegisterFlagCompletionFunc("scenario", completeScenarios)
	c.MarkFlagsMutuallyExclusive("scenario", "for", "simulated")
	c.MarkFlagsMutuallyExclusive("scenario", "without")
	return c
}

func chaosReplayCmd(a *cli.App) *cobra.Command {
	var o sim.Options
	var name string
	c := &cobra.Command{
		Use: "replay --seed N", Short: "Replay a simulation seed deterministically", Args: cli.ExactArgs(0),
		Long: `Run one seed of the simulation as single-threaded WebAssembly (wasip1). The same
seed always gives the same run and prints the same trace hash. This run differs
from the seed's native run and is about ten times slower.

` + fromSource + `

Exit codes are the same as for 'chaos sim'.`,
		Example: "  holdfast chaos replay --seed 47 --span 60s",
		RunE: func(c *cobra.Command, _ []string) error {
			if o.Seed == 0 {
				return cli.Usagef("name a seed: holdfast chaos replay --seed N")
			}
			if name != "" {
				scn, err := findScenario(name)
				if err == nil {
					o.Scenario, err = scn.Text()
				}
				if err != nil {
					return cli.Exit(cli.ExitNotFound, err)
				}
			}
			o.Out = simOut(a)
			return simulate(c.Context(), a, o, sim.Replay, repeating(c, nil, "scenario", "span"))
		},
	}
	f := c.Flags()
	f.Uint64Var(&o.Seed, "seed", 0, "the seed")
	f.StringVar(&name, "scenario", "", "scenario to replay: a built-in name or a file")
	_ = c.RegisterFlagCompletionFunc("scenario", completeScenarios)
	f.DurationVar(&o.Span, "span", time.Minute, "simulated duration of the fault phase")
	f.BoolVar(&o.Trace, "trace", false, "print everything that happens")
	return c
}

// simOut is where the simulation speaks: not where JSON goes.
func simOut(a *cli.App) io.Writer {
	if a.JSON {
		return a.Err
	}
	return a.Out
}

// simulate runs one seed or a search, and tells what was found however that ends.
func simulate(ctx context.Context, a *cli.App, o sim.Options, do func(context.Context, sim.Options) (sim.Result, error), repeat repeater) error {
	ctx, stop := cli.UntilHangup(ctx)
	defer stop()
	var err error
	if o.Module, err = sim.FindModule("."); err != nil {
		return cli.Exit(run.CodeCouldNotRun, err)
	}
	line, noted := a.Progress(""), time.Now()
	o.Each = func(one, sum sim.Result) {
		switch {
		case len(one.Failed) > 0:
			line.Clear()
			a.Warn("found by %s; repeat it: %s", strings.Join(one.Broken(), ", "), repeat(one.Failed[0]))
		case line.On && !o.Trace:
			line.Show(simSummary(sum))
		case time.Since(noted) >= time.Minute: // often enough for a log
			noted = time.Now()
			a.Note("so far %s", simSummary(sum))
		}
	}
	r, err := do(ctx, o)
	line.Clear()
	code := cli.ExitOK
	switch {
	case err != nil && ctx.Err() != nil:
		code, err = run.CodeHalted, errors.New("the simulation was halted")
	case err != nil:
		code = run.CodeCouldNotRun
	}
	if len(r.Problems) > 0 {
		code = check.CodeSafety
	}
	if r.Seeds > 0 {
		if err := a.Emit(r, func() { fmt.Fprintln(a.Out, simSummary(r)) }); err != nil {
			return err
		}
	}
	if err != nil {
		return cli.Exit(code, err)
	}
	return cli.Silently(code)
}

func simSummary(r sim.Result) string {
	return fmt.Sprintf("%d seeds, %v simulated, %d broken promises", r.Seeds, r.Simulated, len(r.Problems))
}

func chaosSelftestCmd(a *cli.App) *cobra.Command {
	var o selftest.Options
	c := &cobra.Command{
		Use: "selftest [MUTANT...]", Short: "Run mutation tests against the simulation's checks", Args: cobra.ArbitraryArgs,
		Long: `Build the simulation with one safeguard removed at a time, run each mutant with
a few seeds, and report which checks detected it and how often. An undetected
mutant shows a gap in the checks.

` + fromSource + `

Exits with 0 if every mutant was detected, 1 if not, and 3 if it could not run.`,
		Example: "  holdfast chaos selftest\n  holdfast chaos selftest no-fsync map-order",
		RunE: func(c *cobra.Command, args []string) error {
			var err error
			if o.Module, err = sim.FindModule("."); err != nil {
				return cli.Exit(cli.ExitNotFound, err)
			}
			o.Only, o.Out = args, simOut(a)
			findings, err := selftest.Run(c.Context(), o)
			if err != nil && !errors.Is(err, selftest.ErrNotFound) {
				return cli.Exit(cli.ExitNotFound, err)
			}
			if e := a.Emit(findings, func() { fmt.Fprintf(a.Out, "\n%s", selftest.Table(findings)) }); e != nil {
				return e
			}
			return err
		},
	}
	c.Flags().IntVar(&o.Seeds, "seeds", 10, "seeds for each mutant")
	c.Flags().DurationVar(&o.Span, "span", time.Minute, "simulated duration of each run's fault phase")
	return c
}
