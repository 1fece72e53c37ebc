package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

var gradeOrder = []string{"F", "C", "B", "A", "A+"}

func SecurityCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "security", Short: "Grade the cluster's security", Args: cobra.ArbitraryArgs, RunE: cli.Group}
	c.AddCommand(securityGradeCmd(a), &cobra.Command{
		Use: "history", Short: "List earlier grades", Args: cli.ExactArgs(0), Example: "  holdfast security history",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SecurityGradeList, error) {
			return cl.SecurityGrades(ctx)
		}, func(list *client.SecurityGradeList) { showGrades(a, list) }),
	}, &cobra.Command{
		Use: "show ID", Short: "Show an earlier grade with its checks", Args: cli.ExactArgs(1), Example: "  holdfast security show 1",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecurityGrade, error) {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return nil, cli.Usagef("%q is not the ID of a grade: 'holdfast security history' lists them", args[0])
			}
			return cl.SecurityGrade(ctx, id)
		}, func(g *client.SecurityGrade) { showGrade(a, g) }),
	})
	return c
}

func securityGradeCmd(a *cli.App) *cobra.Command {
	var minimum string
	c := &cobra.Command{
		Use: "grade", Short: "Test the running cluster and grade it", Args: cli.ExactArgs(0),
		Long: `Run a self-assessment of the cluster. Each check shows its evidence and, if it
fails, a fix. It takes under two minutes and is safe in production: it uses
temporary accounts, raises no alerts and contacts nothing outside the cluster.`,
		Example: "  holdfast security grade\n  holdfast security grade --min A+ --json",
		RunE: func(c *cobra.Command, _ []string) error {
			least := slices.Index(gradeOrder, strings.ToUpper(minimum))
			if least < 0 {
				return cli.Usagef("--min %q: use A+, A, B, C or F", minimum)
			}
			return a.With(func(cl *client.Client) error {
				a.Note("testing the cluster, which takes up to two minutes")
				g, err := cl.RunSecurityGrade(c.Context())
				if err != nil {
					return err
				}
				if err := a.Emit(g, func() { showGrade(a, g) }); err != nil || slices.Index(gradeOrder, g.Grade) >= least {
					return err
				}
				a.Note("grade %s is below the minimum %s", cli.Clean(g.Grade), gradeOrder[least])
				return cli.Silently(cli.ExitFailure)
			})
		},
	}
	c.Flags().StringVar(&minimum, "min", "F", "exit with 1 below this `grade`: A+, A, B, C or F")
	return c
}

func showGrade(a *cli.App, g *client.SecurityGrade) {
	marks := map[string]string{
		client.CheckPassed: a.Paint(a.OutTTY, cli.Green, "pass"), client.CheckFailed: a.Paint(a.OutTTY, cli.Red, "FAIL"), client.CheckNotApplicable: a.Paint(a.OutTTY, cli.Yellow, "n/a "),
	}
	summary, failures := a.Table("CATEGORY", "GRADE", "SCORE", "FAILED"), 0
	for _, category := range g.Categories {
		fmt.Fprintln(a.Out, a.Paint(a.OutTTY, cli.Bold, cli.Clean(category.Title)))
		var failed []string
		for _, c := range g.Checks {
			if c.Category != category.ID {
				continue
			}
			note := ""
			if c.Critical {
				note = " (critical)"
			}
			fmt.Fprintf(a.Out, "  %s  %s%s\n        %s\n", marks[c.Status], cli.Clean(c.Title), note, cli.Clean(c.Evidence))
			if c.Status == client.CheckFailed {
				fmt.Fprintf(a.Out, "        fix: %s\n", cli.Clean(c.Fix))
				failed = append(failed, c.ID+note)
			}
		}
		fmt.Fprintln(a.Out)
		summary.Row(category.Title, category.Grade, fmt.Sprint(category.Percent, "%"), strings.Join(failed, ", "))
		failures += len(failed)
	}
	summary.Row("Overall (self-assessment)", g.Grade, fmt.Sprint(g.Percent, "%"), fmt.Sprintf("%d of %d", failures, len(g.Checks)))
	summary.Print(a.Out)
	if g.Warning != "" {
		a.Note("%s", cli.Clean(g.Warning))
	}
}

func showGrades(a *cli.App, list *client.SecurityGradeList) {
	t := a.Table("ID", "TIME", "BY", "GRADE", "AUTH", "API", "ISOLATION")
	for _, g := range list.Grades {
		row := []string{fmt.Sprint(g.ID), cli.Stamp(&g.Time), g.Principal, fmt.Sprintf("%s %v%%", g.Grade, g.Percent)}
		for _, c := range g.Categories {
			row = append(row, fmt.Sprintf("%s %v%%", c.Grade, c.Percent))
		}
		t.Row(row...)
	}
	t.PrintThings(a.Out)
}
