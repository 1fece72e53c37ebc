package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
)

var gradeOrder = []string{"F", "C", "B", "A", "A+"}

func init() { registerCommand("operate", (*app).securityCmd) }

func (a *app) securityCmd() *cobra.Command {
	c := &cobra.Command{Use: "security", Short: "Grade the cluster's security", Args: cobra.ArbitraryArgs, RunE: group}
	c.AddCommand(a.securityGradeCmd(), &cobra.Command{
		Use: "history", Short: "List earlier grades", Args: exactArgs(0), Example: "  holdfast security history",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SecurityGradeList, error) {
			return cl.SecurityGrades(ctx)
		}, a.showGrades),
	}, &cobra.Command{
		Use: "show ID", Short: "Show an earlier grade with its checks", Args: exactArgs(1), Example: "  holdfast security show 1",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecurityGrade, error) {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return nil, usagef("%q is not the ID of a grade: 'holdfast security history' lists them", args[0])
			}
			return cl.SecurityGrade(ctx, id)
		}, a.showGrade),
	})
	return c
}

func (a *app) securityGradeCmd() *cobra.Command {
	var minimum string
	c := &cobra.Command{
		Use: "grade", Short: "Test the running cluster and grade it", Args: exactArgs(0),
		Long: `Run a self-assessment of the cluster. Each check shows its evidence and, if it
fails, a fix. It takes under two minutes and is safe in production: it uses
temporary accounts, raises no alerts and contacts nothing outside the cluster.`,
		Example: "  holdfast security grade\n  holdfast security grade --min A+ --json",
		RunE: func(c *cobra.Command, _ []string) error {
			least := slices.Index(gradeOrder, strings.ToUpper(minimum))
			if least < 0 {
				return usagef("--min %q: use A+, A, B, C or F", minimum)
			}
			return a.with(func(cl *client.Client) error {
				a.note("testing the cluster, which takes up to two minutes")
				g, err := cl.RunSecurityGrade(c.Context())
				if err != nil {
					return err
				}
				if err := a.emit(g, func() { a.showGrade(g) }); err != nil || slices.Index(gradeOrder, g.Grade) >= least {
					return err
				}
				a.note("grade %s is below the minimum %s", clean(g.Grade), gradeOrder[least])
				return silently(exitFailure)
			})
		},
	}
	c.Flags().StringVar(&minimum, "min", "F", "exit with 1 below this `grade`: A+, A, B, C or F")
	return c
}

func (a *app) showGrade(g *client.SecurityGrade) {
	marks := map[string]string{
		client.CheckPassed: a.paint(a.outTTY, green, "pass"), client.CheckFailed: a.paint(a.outTTY, red, "FAIL"), client.CheckNotApplicable: a.paint(a.outTTY, yellow, "n/a "),
	}
	summary, failures := a.table("CATEGORY", "GRADE", "SCORE", "FAILED"), 0
	for _, category := range g.Categories {
		fmt.Fprintln(a.out, a.paint(a.outTTY, bold, clean(category.Title)))
		var failed []string
		for _, c := range g.Checks {
			if c.Category != category.ID {
				continue
			}
			note := ""
			if c.Critical {
				note = " (critical)"
			}
			fmt.Fprintf(a.out, "  %s  %s%s\n        %s\n", marks[c.Status], clean(c.Title), note, clean(c.Evidence))
			if c.Status == client.CheckFailed {
				fmt.Fprintf(a.out, "        fix: %s\n", clean(c.Fix))
				failed = append(failed, c.ID+note)
			}
		}
		fmt.Fprintln(a.out)
		summary.row(category.Title, category.Grade, fmt.Sprint(category.Percent, "%"), strings.Join(failed, ", "))
		failures += len(failed)
	}
	summary.row("Overall (self-assessment)", g.Grade, fmt.Sprint(g.Percent, "%"), fmt.Sprintf("%d of %d", failures, len(g.Checks)))
	summary.print(a.out)
	if g.Warning != "" {
		a.note("%s", clean(g.Warning))
	}
}

func (a *app) showGrades(list *client.SecurityGradeList) {
	t := a.table("ID", "TIME", "BY", "GRADE", "AUTH", "API", "ISOLATION")
	for _, g := range list.Grades {
		row := []string{fmt.Sprint(g.ID), stamp(&g.Time), g.Principal, fmt.Sprintf("%s %v%%", g.Grade, g.Percent)}
		for _, c := range g.Categories {
			row = append(row, fmt.Sprintf("%s %v%%", c.Grade, c.Percent))
		}
		t.row(row...)
	}
	t.printThings(a.out)
}
