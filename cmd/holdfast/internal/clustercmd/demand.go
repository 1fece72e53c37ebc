package clustercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

func demandCmd(a *cli.App) *cobra.Command {
	get := func(ctx context.Context, cl *client.Client, _ []string) (*client.Demand, error) {
		return cl.Demand(ctx)
	}
	return &cobra.Command{
		Use: "demand", Short: "Show the CPU and memory that waiting work needs", Args: cli.ExactArgs(0),
		Long: `Show what more nodes would start, by constraint and pool, for an autoscaler. It
includes the tasks that arrays have yet to create. Tasks that a quota would hold
back even then are counted apart, as are those that their pool's workers cannot
run.`,
		Example: "  holdfast cluster demand\n  holdfast cluster demand --json | jq '[.groups[].waiting.cpu_millis] | add'",
		RunE: cli.CallAndPrint(a, get, func(d *client.Demand) {
			if len(d.Groups) == 0 {
				a.Say("No work waits for a node.")
				return
			}
			columns := []string{"POOL", "CONSTRAINTS", "ABILITIES", "TASKS", "CPU", "MEMORY", "HELD BY QUOTA", "UNSCHEDULABLE"}
			if slices.ContainsFunc(d.Groups, func(g client.DemandGroup) bool { return g.Waiting.Devices != nil }) {
				columns = append(columns, "DEVICES")
			}
			t := a.Table(columns...)
			for _, g := range d.Groups {
				row := []string{g.Pool, g.Constraints, g.Abilities, fmt.Sprint(g.Waiting.Tasks),
					fmt.Sprintf("%dm", g.Waiting.CPUMillis), units.FormatSize(g.Waiting.MemoryBytes), fmt.Sprint(g.HeldByQuota.Tasks), fmt.Sprint(g.Unschedulable.Tasks),
					g.Waiting.Devices.Get().String()}
				t.Row(row[:len(columns)]...)
			}
			t.Print(a.Out)
		}),
	}
}
