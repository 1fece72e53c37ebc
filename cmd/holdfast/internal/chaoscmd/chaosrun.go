//go:build linux && !clientonly

package chaoscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/chaos/check"
	"holdfast/chaos/fault"
	"holdfast/chaos/fault/launch"
	"holdfast/chaos/run"
	"holdfast/chaos/scenario"
	"holdfast/chaos/scenarios"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

// chaosFlags are the flags of 'chaos run'.
type chaosFlags struct {
	seed     uint64
	out      string
	previous string
	binary   string
	length   time.Duration
	after    time.Duration
	verbose  bool
}

func chaosRunCmd(a *cli.App) *cobra.Command {
	var o chaosFlags
	c := &cobra.Command{
		Use:   "run SCENARIO|FILE",
		Short: "Run a scenario on a disposable local cluster",
		Long: `Run a built-in scenario or a scenario file on a disposable cluster of real
processes. As root, the cluster gets private network and mount namespaces.
Without root, nodes run no tasks and communicate through loopback relays, and
unsupported faults are reported; see 'holdfast chaos doctor'.

The history is saved in a directory whose path is printed. Ctrl-C or 'holdfast
chaos halt' heals all faults and ends the run.

` + chaosExitHelp,
		Example: "  holdfast chaos run leader-kill\n  holdfast chaos run ./mine.yaml --seed 7 --out /var/tmp/run7",
		Args:    cli.ExactArgs(1), ValidArgsFunction: completeScenarios,
		RunE: func(c *cobra.Command, args []string) error {
			scn, err := findScenario(args[0])
			if err != nil {
				return cli.Exit(run.CodeCouldNotRun, err)
			}
			repeat := repeating(c, args, "for", "after", "previous", "binary")
			ctx, stop := cli.UntilHangup(c.Context())
			defer stop()
			if os.Geteuid() != 0 {
				return chaosRun(ctx, a, scn, o, repeat)
			}
			// The second process does all of it, in namespaces of its own.
			inside, status, err := launch.Private()
			if !inside {
				// One that was killed may have left nodes that cannot even die.
				err = errors.Join(err, fault.Sweep(context.WithoutCancel(ctx)))
			}
			if err != nil {
				return cli.Exit(run.CodeCouldNotRun, err)
			}
			if !inside {
				return cli.Silently(status)
			}
			return chaosRun(ctx, a, scn, o, repeat)
		},
	}
	f := c.Flags()
	f.Uint64Var(&o.seed, "seed", 0, "seed for the plan and workload (default from the scenario, otherwise random)")
	f.StringVar(&o.out, "out", "", "directory for the run (default a new one in the temporary directory)")
	f.StringVar(&o.binary, "binary", "", "the holdfast that the nodes run (default this one)")
	f.StringVar(&o.previous, "previous", "", "an earlier build, for scenarios that upgrade")
	f.DurationVar(&o.length, "for", 0, "duration of the fault phase (default from the scenario)")
	f.DurationVar(&o.after, "after", 0, "how long the cluster must stay healthy after the last heal (default from the scenario, usually 1m)")
	f.BoolVarP(&o.verbose, "verbose", "v", false, "show the nodes' logs")
	return c
}

// completeScenarios gives the shipped scenarios; files come by themselves.
func completeScenarios(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	var names []string
	all, _ := scenarios.All() // tested: they are built in
	for _, s := range all {
		names = append(names, s.Name)
	}
	return names, cobra.ShellCompDirectiveDefault
}

// findScenario reads a shipped scenario or a file.
func findScenario(name string) (scenario.Scenario, error) {
	if strings.ContainsAny(name, "/.") {
		b, err := textfile.ReadFile(name, textfile.MaxSize)
		if err != nil {
			return scenario.Scenario{}, fmt.Errorf("read the scenario: %w", err)
		}
		scn, err := scenario.Parse(b)
		if err != nil {
			return scn, fmt.Errorf("%s: %w", name, err)
		}
		return scn, nil
	}
	return scenarios.Get(name)
}

func chaosRun(ctx context.Context, a *cli.App, scn scenario.Scenario, o chaosFlags, repeat repeater) error {
	could := func(err error) error { return cli.Exit(run.CodeCouldNotRun, err) }
	if o.length < 0 || o.after < 0 {
		return cli.Usagef("--for and --after must not be negative")
	}
	if o.length > 0 {
		if err := scn.Lasting(scenario.Duration(o.length)); err != nil {
			return could(err)
		}
	}
	if o.after > 0 {
		scn.Steady.After = scenario.Duration(o.after)
	}
	switch {
	case !scn.Has(scenario.Live):
		return could(fmt.Errorf("scenario %s does not run on a local cluster; its tiers are %v", scn.Name, scn.Tiers))
	case o.previous == "" && needsBuild(scn):
		return could(fmt.Errorf("scenario %s needs an earlier build: give --previous FILE", scn.Name))
	}
	for seed := scn.Seed; o.seed == 0; seed = rand.Uint64() {
		o.seed = seed
	}
	if steps := scn.Steps(); os.Geteuid() != 0 && len(steps) > 0 && !slices.ContainsFunc(steps, scenario.Step.Rootless) {
		return cli.Exit(check.CodeInconclusive, fmt.Errorf("no fault in scenario %s can be injected without root; see: holdfast chaos doctor", scn.Name))
	}
	if o.out == "" {
		o.out = newRunFolder(scn.Name, o.seed)
	}
	binary, err := os.Executable()
	if err != nil {
		return could(fmt.Errorf("find this binary: %w", err))
	}
	done, err := run.Register(o.out)
	if err != nil {
		return could(err)
	}
	defer done()
	opt := run.Options{
		Binary: binary, Previous: o.previous, Version: a.Version, Seed: o.seed, Out: o.out,
		Command: repeat(o.seed),
		Tell:    chaosProgress(a),
	}
	if o.binary != "" {
		opt.Binary = o.binary
		opt.Version = o.binary
	}
	if o.verbose {
		opt.Log = a.Err
	}
	a.Note("run %s with seed %d in %s", scn.Name, o.seed, o.out)
	res, err := run.Run(ctx, scn, opt)
	if err != nil {
		return could(err)
	}
	if err := a.Emit(res, func() { printChaos(a, a.Out, res) }); err != nil {
		return err
	}
	return cli.Silently(res.Code)
}

func needsBuild(scn scenario.Scenario) bool {
	for _, n := range scn.Needs() {
		if n == scenario.NeedBuild {
			return true
		}
	}
	return false
}

// chaosProgress prints what happens as it does: on a terminal the load on one
// line that changes.
func chaosProgress(a *cli.App) func(run.Line) {
	if a.Quiet {
		return nil
	}
	var mu sync.Mutex
	open := false
	return func(l run.Line) {
		mu.Lock()
		defer mu.Unlock()
		at := fmt.Sprintf("%7.1fs", l.At.Seconds())
		switch {
		case l.What == "load" && a.ErrTTY:
			fmt.Fprintf(a.Err, "\r%s  %-60s", at, l.Text)
			open = true
			return
		case l.What == "load":
			return
		}
		if open {
			fmt.Fprint(a.Err, "\r\x1b[K")
			open = false
		}
		fmt.Fprintf(a.Err, "%s  %-5s  %s\n", at, l.What, cli.Clean(l.Text))
	}
}

// printChaos prints the verdict for people.
func printChaos(a *cli.App, out io.Writer, res *run.Result) {
	if res.Judgement != nil {
		printVerdicts(a, a.Out, res.Judgement)
	}
	for _, v := range res.Violations {
		fmt.Fprintln(out, "broken promise:", v)
	}
	for _, w := range res.Why {
		fmt.Fprintln(out, cli.Clean(w))
	}
	fmt.Fprintf(out, "%s: %d faults injected, %d took effect, %d skipped; %d writes acknowledged; the leader changed %d times\n",
		chaosVerdict(res.Code), res.Injected, res.Bit, res.Skipped, res.Acked, res.Elections)
	fmt.Fprintf(out, "seed %d, report in %s\n", res.Run.Seed, res.Report)
}

func chaosVerdict(code int) string {
	switch code {
	case check.CodeHeld:
		return "HELD"
	case check.CodeSafety:
		return "A PROMISE WAS BROKEN"
	case check.CodeBound:
		return "A BOUND WAS BROKEN"
	case check.CodeInconclusive:
		return "INCONCLUSIVE"
	case check.CodeNotHealed:
		return "NOT VERIFIED THAT ALL IS HEALED"
	case run.CodeHalted:
		return "HALTED"
	}
	return "COULD NOT RUN"
}
