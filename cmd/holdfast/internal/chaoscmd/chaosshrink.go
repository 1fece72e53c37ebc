//go:build linux && !clientonly

package chaoscmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/chaos/check"
	"holdfast/chaos/run"
	"holdfast/chaos/shrink"
	"holdfast/cmd/holdfast/internal/cli"
)

// shrinkFlags are the flags of 'chaos shrink'.
type shrinkFlags struct {
	seed   uint64
	sim    bool
	span   time.Duration
	tries  int
	within time.Duration
	out    string
}

// shrunk is what 'chaos shrink' says.
type shrunk struct {
	Before   int      `json:"before"` // steps, or kinds of faults
	After    int      `json:"after"`
	Left     []string `json:"left"`
	Broken   []string `json:"broken"` // the checks that see it
	Runs     int      `json:"runs"`
	Failed   int      `json:"failed"` // of Tried runs of what is left
	Tried    int      `json:"tried"`
	Complete bool     `json:"complete"` // each was left out by itself, and nothing was broken
	Doubt    float64  `json:"doubt"`    // how likely one is left that is not needed
	File     string   `json:"file,omitempty"`
	Command  string   `json:"command"` // repeats it
}

func chaosShrinkCmd(a *cli.App) *cobra.Command {
	var o shrinkFlags
	c := &cobra.Command{
		Use:   "shrink DIR|SCENARIO|FILE",
		Short: "Find a smaller schedule that breaks the same promise",
		Long: `Find which faults are needed to reproduce a failure. Pass the directory of a
failed 'chaos run', or a scenario with --seed. Ever smaller groups of faults are
dropped, and the rest is rerun on disposable clusters. The reduced scenario is
written to a file, and the command to run it is printed.

Runs are not deterministic, so a schedule counts as passing only after --tries
clean runs. The summary says how often the result failed and how likely it is to
be minimal. Each run takes as long as the scenario. After --within, or on
Ctrl-C, the result is the smallest schedule so far.

With --sim, shrink a simulation seed by disabling kinds of faults.

Exit codes:
  0    a failing schedule was found; it may be no smaller than the original
  2    usage error
  3    it could not run
  4    the failure did not reproduce in --tries runs
  5    halted; the result so far is printed`,
		Example:           "  holdfast chaos shrink /var/tmp/run7\n  holdfast chaos shrink soak --seed 7 --tries 5 --within 3h\n  holdfast chaos shrink --sim --seed 47",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeScenarios,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case o.tries < 1:
				return cli.Usagef("--tries %d: at least 1", o.tries)
			case o.sim && (len(args) > 0 || o.seed == 0):
				return cli.Usagef("--sim takes only a seed: holdfast chaos shrink --sim --seed N")
			case !o.sim && len(args) == 0:
				return cli.Usagef("pass the directory of a saved run, or a scenario with --seed N")
			}
			ctx, cancel := context.WithTimeout(c.Context(), o.within)
			defer cancel()
			var r shrunk
			var err error
			if o.sim {
				r, err = shrinkSim(ctx, a, o)
			} else {
				r, err = shrinkRun(ctx, a, args[0], o)
			}
			return endShrink(c.Context(), a, r, o, err)
		},
	}
	f := c.Flags()
	f.Uint64Var(&o.seed, "seed", 0, "the failing seed (default from the saved run)")
	f.IntVar(&o.tries, "tries", 3, "clean runs needed before a schedule counts as passing")
	f.DurationVar(&o.within, "within", time.Hour, "stop after this long with the best result so far")
	f.StringVar(&o.out, "out", "", "directory for the smaller scenario and its last run (default a new one in the temporary directory)")
	f.BoolVar(&o.sim, "sim", false, "shrink a seed of the simulation")
	f.DurationVar(&o.span, "span", time.Minute, "simulated duration of the fault phase, with --sim")
	return c
}

// endShrink tells what was found, and makes the exit code.
func endShrink(ctx context.Context, a *cli.App, r shrunk, o shrinkFlags, err error) error {
	switch {
	case errors.Is(err, shrink.ErrPassed):
		return cli.Exit(check.CodeInconclusive, fmt.Errorf("%w in %d runs; give more --tries", err, r.Runs))
	case r.Failed == 0 && ctx.Err() != nil:
		return cli.Silently(run.CodeHalted)
	case r.Failed == 0 && err == nil:
		return cli.Exit(check.CodeInconclusive, fmt.Errorf("timed out before the failure reproduced: set --within higher than %s", o.within))
	case r.Failed == 0:
		return cli.Exit(run.CodeCouldNotRun, err)
	case err != nil:
		a.Note("it ended early: %v", err)
	}
	if err := a.Emit(r, func() { printShrunk(a, r, o) }); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return cli.Silently(run.CodeHalted)
	}
	return nil
}

func printShrunk(a *cli.App, r shrunk, o shrinkFlags) {
	what := "steps"
	if o.sim {
		what = "kinds of faults"
	}
	fmt.Fprintf(a.Out, "%d of %d %s are left after %d runs:\n", r.After, r.Before, what, r.Runs)
	for _, line := range r.Left {
		fmt.Fprintln(a.Out, "  "+line)
	}
	fmt.Fprintf(a.Out, "they broke %s in %d of %d runs\n", strings.Join(r.Broken, ", "), r.Failed, r.Tried)
	if r.Complete {
		fmt.Fprintf(a.Out, "without any one of them nothing broke in %d runs; chance that one is still unnecessary: %.0f %%\n", o.tries, 100*r.Doubt)
	} else {
		fmt.Fprintln(a.Out, "timed out before trying without each of them: some may not be needed")
	}
	fmt.Fprintf(a.Out, "repeat it: %s\n", r.Command)
}

// outFolder is where a shrink leaves what it found.
func (o shrinkFlags) outFolder(name string) (string, error) {
	dir := o.out
	if dir == "" {
		dir = filepath.Join(os.TempDir(), "holdfast-chaos", fmt.Sprintf("%s-shrink-%s", time.Now().UTC().Format("20060102T150405"), name))
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create the output directory: %w", err)
	}
	return filepath.Abs(dir)
}

// pieces are those of a list with the given numbers.
func pieces[T any](list []T, numbers []int) []T {
	var out []T
	for _, i := range numbers {
		out = append(out, list[i])
	}
	return out
}
