package clustercmd

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/lazyregexp"
)

func UsageCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "usage", Short: "Report reserved and used CPU, memory and storage", Args: cli.ExactArgs(0),
		Long: `Report what tasks and workspaces reserved and used, by user and namespace. It
counts every attempt, also of tasks that have since been archived or deleted.
A period is whole days in UTC, up to 400 days back.

CPU and devices are in hours of one, and the rest in GiB hours. Used memory is
each attempt's peak, multiplied by its time. An attempt that still runs, or was
lost before its node could report, counts only as reserved. Stored files belong
to a namespace, not a user.`,
		Example: `  holdfast usage
  holdfast usage --since 7d --by namespace --all-namespaces
  holdfast usage --since 2026-01-01 --until 2026-01-31 --csv >january.csv`,
	}
	since := c.Flags().String("since", "", "first day, as a date or an age such as 7d (default 30 days in all)")
	until := c.Flags().String("until", "", "last day, as a date or an age (default today)")
	by := c.Flags().String("by", "", "one row per user or per namespace (default one per user in each namespace)")
	all := c.Flags().BoolP("all-namespaces", "A", false, "include every namespace that you may read")
	asCSV := c.Flags().Bool("csv", false, "print CSV")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		filter := client.UsageFilter{AllNamespaces: *all}
		if filter.Since, err = cli.Moment(*since); err != nil {
			return cli.Usagef("--since %w", err)
		}
		if filter.Until, err = cli.Moment(*until); err != nil {
			return cli.Usagef("--until %w", err)
		}
		switch *by {
		case "user", "owner":
			filter.By = "owner"
		case "", "namespace":
			filter.By = *by
		default:
			return cli.Usagef("--by %q: want user or namespace", *by)
		}
		if *asCSV && a.JSON {
			return cli.Usagef("--csv cannot be combined with --json")
		}
		return a.With(func(cl *client.Client) error {
			report, err := cl.UsageReport(c.Context(), filter)
			if err != nil {
				return err
			}
			if *asCSV {
				return writeUsageCSV(a, report)
			}
			return a.Emit(report, func() { showUsage(a, report) })
		})
	}
	return c
}

// usageFigures returns a row's numbers in the order of the columns.
func usageFigures(r client.UsageRow, kinds []string, preempted bool, format func(float64) string) []string {
	cells := []string{strconv.FormatInt(r.Attempts, 10)}
	for _, hours := range []float64{
		r.RunHours, r.CPUReservedHours, r.CPUUsedHours, r.MemoryReservedGiBHours, r.MemoryUsedGiBHours, r.DiskReservedGiBHours, r.StoredGiBHours,
	} {
		cells = append(cells, format(hours))
	}
	for _, kind := range kinds {
		cells = append(cells, format(deviceHours(r)[kind]))
	}
	if preempted {
		cells = append(cells, strconv.FormatInt(r.Preemptions.Count, 10), format(r.Preemptions.LostSeconds/3600))
	}
	return cells
}

func hasPreemptions(report *client.UsageReport) bool {
	return slices.ContainsFunc(report.Rows, func(r client.UsageRow) bool { return r.Preemptions.Count > 0 })
}

func deviceHours(r client.UsageRow) client.DeviceHours {
	return *cmp.Or(r.DeviceHours, &client.DeviceHours{})
}

// deviceKinds returns those that were used, each of which gets a column.
func deviceKinds(report *client.UsageReport) (kinds []string) {
	for _, r := range report.Rows {
		kinds = slices.AppendSeq(kinds, maps.Keys(deviceHours(r)))
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

func showUsage(a *cli.App, report *client.UsageReport) {
	a.Say("%s to %s (UTC); CPU in CPU hours, memory and storage in GiB hours", report.Since, report.Until)
	columns := []string{"NAMESPACE", "OWNER", "ATTEMPTS", "HOURS", "CPU RESERVED", "CPU USED", "MEM RESERVED", "MEM USED", "DISK RESERVED", "STORED"}
	kinds := deviceKinds(report)
	for _, kind := range kinds {
		columns = append(columns, strings.ToUpper(cli.Clean(kind))+" HOURS")
	}
	preempted := hasPreemptions(report)
	if preempted {
		columns = append(columns, "PREEMPTED", "HOURS LOST")
	}
	t := a.Table(columns...)
	for _, r := range report.Rows {
		t.Row(append([]string{r.Namespace, r.Owner}, usageFigures(r, kinds, preempted, shortHours)...)...)
	}
	t.Print(a.Out)
}

// shortHours keeps a few seconds apart from nothing.
func shortHours(hours float64) string {
	switch {
	case hours == 0:
		return ""
	case hours < 0.0001:
		return "<0.0001"
	case hours < 1:
		return fmt.Sprintf("%.4f", hours)
	}
	return fmt.Sprintf("%.1f", hours)
}

func writeUsageCSV(a *cli.App, report *client.UsageReport) error {
	var owners []string
	for _, r := range report.Rows {
		owners = append(owners, r.Owner)
	}
	names := a.Names(owners)
	records := [][]string{{
		"since", "until", "namespace", "owner", "token_name", "attempts", "run_hours", "cpu_reserved_hours", "cpu_used_hours",
		"memory_reserved_gib_hours", "memory_used_gib_hours", "disk_reserved_gib_hours", "stored_gib_hours",
	}}
	kinds := deviceKinds(report)
	for _, kind := range kinds {
		records[0] = append(records[0], "device_hours_"+spreadsheetText(kind))
	}
	preempted := hasPreemptions(report)
	if preempted {
		records[0] = append(records[0], "preemptions", "preemption_lost_hours")
	}
	for _, r := range report.Rows {
		figures := usageFigures(r, kinds, preempted, func(hours float64) string { return strconv.FormatFloat(hours, 'f', 9, 64) })
		who := []string{report.Since, report.Until, spreadsheetText(r.Namespace), spreadsheetText(r.Owner), spreadsheetText(names[r.Owner])}
		records = append(records, append(who, figures...))
	}
	return csv.NewWriter(a.Out).WriteAll(records)
}

// formulaStart matches where a cell could begin with a formula. A spreadsheet that splits at
// another separator than the comma also splits inside this file's quotes.
var formulaStart = lazyregexp.New(`(^|[,;|\t])([\s"]*[-=+@＝＋－＠])|( )("*=)`)

// spreadsheetText keeps a spreadsheet from taking any part of a name for a formula.
func spreadsheetText(name string) string {
	return formulaStart().ReplaceAllString(strings.TrimSpace(cli.OneLine(name)), "$1$3'$2$4")
}
