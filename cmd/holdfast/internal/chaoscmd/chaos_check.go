//go:build linux && !clientonly

package chaoscmd

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/chaos/check"
	"holdfast/chaos/report"
	"holdfast/cmd/holdfast/internal/cli"
)

func chaosCheckCmd(a *cli.App) *cobra.Command {
	var patience time.Duration
	c := &cobra.Command{
		Use:   "check DIR",
		Short: "Check the saved history of a chaos run again",
		Long: `Run this binary's checkers on the history in a chaos run's directory, and write
report.html, report.json and junit.xml there. No cluster is needed. The runner's
own counts are checked too, unless it was killed before saving them.

Exit codes are those of 'chaos run': 0 held, 1 safety violated, 2 bound
violated, 3 could not run or no history, 4 inconclusive, 5 halted, 6 recovery
not verified.`,
		Example: "  holdfast chaos check /var/tmp/run7\n  holdfast chaos check --patience 10m /var/tmp/soak",
		Args:    cli.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := report.Make(args[0], report.Options{Patience: patience})
			if err != nil {
				return cli.Exit(cli.ExitNotFound, fmt.Errorf("check the run in %s: %w", args[0], err))
			}
			if err := a.Emit(r, func() {
				printVerdicts(a, a.Out, r.Judgement)
				for _, w := range r.Why {
					fmt.Fprintln(a.Out, cli.Clean(w))
				}
				fmt.Fprintf(a.Out, "%s; report in %s\n", r.Verdict, filepath.Join(args[0], report.HTMLFile))
			}); err != nil {
				return err
			}
			return cli.Silently(r.Code)
		},
	}
	c.Flags().DurationVar(&patience, "patience", time.Minute, "timeout for the linearizability search; the remainder is undecided")
	return c
}

var outcomeColour = map[check.Outcome]string{check.Held: cli.Green, check.Violated: cli.Red, check.Undecided: cli.Yellow}

// printVerdicts prints a line per check, violations below it, and the times
// without writes.
func printVerdicts(a *cli.App, w io.Writer, j *check.Judgement) {
	for _, v := range j.Verdicts {
		outcome := fmt.Sprintf("%-13s", strings.ReplaceAll(string(v.Outcome), "_", " "))
		line := fmt.Sprintf("%-32s %d %s", v.Check, v.Judged, v.Unit)
		if v.Why != "" {
			line += ": " + v.Why
		}
		fmt.Fprintf(w, "%s %s\n", a.Paint(a.OutTTY, outcomeColour[v.Outcome], outcome), cli.Clean(line))
		for _, x := range v.Violations {
			fmt.Fprintf(w, "              %.3f s %s %s\n", float64(x.At)/1e9, x.Task, cli.Clean(x.Text))
		}
		if more := v.Count - int64(len(v.Violations)); more > 0 {
			fmt.Fprintf(w, "              and %d more\n", more)
		}
	}
	for _, r := range j.Failover {
		fmt.Fprintf(w, "%-13s n %d, p50 %s, p99 %s, max %s without an acknowledged write\n", r.Fault, r.N, millis(r.P50), millis(r.P99), millis(r.Max))
	}
}

func millis(d time.Duration) string { return fmt.Sprintf("%.0f ms", float64(d)/1e6) }
