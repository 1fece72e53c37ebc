//go:build linux && !clientonly

package chaoscmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/chaos/run"
	"holdfast/chaos/scenario"
	"holdfast/chaos/scenarios"
	"holdfast/cmd/holdfast/internal/cli"
)

func chaosListCmd(a *cli.App) *cobra.Command {
	var faults, names bool
	c := &cobra.Command{
		Use: "list", Short: "List the built-in scenarios or faults", Args: cli.ExactArgs(0),
		Example: "  holdfast chaos list\n  holdfast chaos list --faults",
		RunE: func(*cobra.Command, []string) error {
			if faults {
				return a.Emit(scenario.Faults, func() {
					t := a.Table("GROUP", "FAULT", "TIERS", "ON", "WHAT")
					for _, f := range scenario.Faults {
						t.Row(f.Group, f.Name, words(f.Tiers), strings.Join(f.On, " "), f.About)
					}
					t.Print(a.Out)
				})
			}
			all, err := scenarios.All()
			if err != nil {
				return err
			}
			if names {
				for _, s := range all {
					if s.Has(scenario.Live) && !needsBuild(s) && s.Name != "soak" {
						fmt.Fprintln(a.Out, s.Name)
					}
				}
				return nil
			}
			return a.Emit(all, func() {
				t := a.Table("SCENARIO", "TIERS", "LENGTH", "GUARDS", "WHAT")
				for _, s := range all {
					t.Row(s.Name, tiersOf(s), s.Workload.For.String(), strings.Join(s.Guards, " "), s.About)
				}
				t.Print(a.Out)
			})
		},
	}
	c.Flags().BoolVar(&names, "names", false, "print only the names of scenarios that run locally without further arguments")
	c.Flags().BoolVar(&faults, "faults", false, "list the faults that a scenario can name")
	return c
}

func words[T ~string](list []T) string {
	var out []string
	for _, v := range list {
		out = append(out, string(v))
	}
	return strings.Join(out, " ")
}

func chaosValidateCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "validate SCENARIO|FILE...", Short: "Check scenarios without running them", Args: cli.SomeArgs,
		Example: "  holdfast chaos validate mine.yaml",
		RunE: func(_ *cobra.Command, args []string) error {
			var found []scenario.Scenario
			for _, name := range args {
				scn, err := findScenario(name)
				if err != nil {
					return cli.Usagef("%w", err)
				}
				found = append(found, scn)
			}
			return a.Emit(found, func() {
				for _, s := range found {
					fmt.Fprintf(a.Out, "%s is valid: tiers %s, %d fixed faults, %s\n", s.Name, tiersOf(s), len(s.Schedule), drawn(s))
				}
			})
		},
	}
}

// tiersOf are the tiers that a scenario runs on, and what it does without there, or
// has there, whichever is less to read.
func tiersOf(s scenario.Scenario) string {
	var out []string
	for _, t := range s.Tiers {
		name := string(t)
		switch lacks, left := s.Lacks(t), s.Left(t); {
		case len(lacks) > len(left):
			name += " (only " + strings.Join(left, ", ") + ")"
		case len(lacks) > 0:
			name += " (without " + strings.Join(lacks, ", ") + ")"
		}
		out = append(out, name)
	}
	return strings.Join(out, " ")
}

func drawn(s scenario.Scenario) string {
	if s.Random == nil {
		return "none drawn"
	}
	return fmt.Sprintf("%d kinds drawn", len(s.Random.Pick))
}

func chaosDoctorCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Show which faults this host supports", Args: cli.ExactArgs(0),
		Example: "  holdfast chaos doctor --json",
		RunE: func(c *cobra.Command, _ []string) error {
			report := run.Examine(c.Context())
			if err := a.Emit(report, func() {
				t := a.Table("NEED", "HERE", "FAULTS", "WHY NOT")
				for _, n := range report {
					can, why := "yes", ""
					if n.Problem != "" {
						can, why = "no", n.Problem
					}
					t.Row(string(n.Need), can, strings.Join(n.Faults, " "), why)
				}
				t.Print(a.Out)
			}); err != nil {
				return err
			}
			for _, n := range report {
				if n.Problem != "" && n.Need != scenario.NeedBuild {
					return cli.Silently(cli.ExitFailure)
				}
			}
			return nil
		},
	}
}

func chaosHaltCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "halt", Short: "Heal all faults and stop every chaos run on this host", Args: cli.ExactArgs(0),
		Long: `Stop every chaos run on this host. Each heals its faults, checks its history so
far and exits with 5.`,
		Example: "  holdfast chaos halt",
		RunE: func(c *cobra.Command, _ []string) error {
			halted, err := run.Halt(c.Context())
			if err != nil {
				return err
			}
			return a.Emit(halted, func() {
				for _, r := range halted {
					fmt.Fprintf(a.Out, "halted: process %d, %s\n", r.PID, r.Dir)
				}
				if len(halted) == 0 {
					fmt.Fprintln(a.Out, "no chaos run on this host")
				}
			})
		},
	}
}
