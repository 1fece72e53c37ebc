package clustercmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

func StorageCmd(a *cli.App) *cobra.Command {
	show := func(u *client.StorageUsage) {
		quota := "none"
		if u.QuotaBytes > 0 {
			quota = units.FormatSize(u.QuotaBytes)
		}
		a.Fields("namespace", u.Namespace, "backend", u.Backend, "used", units.FormatSize(u.UsedBytes), "quota", quota)
	}
	status := &cobra.Command{
		Use: "status", Short: "Show a namespace's storage use and quota", Args: cli.ExactArgs(0),
		Example: "  holdfast storage status",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.StorageUsage, error) {
			return cl.Storage(ctx)
		}, show),
	}
	var age time.Duration
	prune := &cobra.Command{
		Use: "prune --older-than AGE", Short: "Delete old outputs, logs and unused uploads", Args: cli.ExactArgs(0),
		Long: `Delete a namespace's stored outputs, logs and uploads above an age. Whatever is
still needed, such as the input of an unfinished task, stays. This cannot be undone.

A job's outputs stay for an hour after it has succeeded, and for 7 days after any
other end, so that it can be retried. 'holdfast job delete' deletes them at once.

The nodes' own copies go within a minute. A task's result, with the last 4 KiB of
its output, stays readable.`,
		Example: "  holdfast storage prune --older-than 7d",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.StorageUsage, error) {
			if age <= 0 {
				return nil, cli.Usagef("pass --older-than with a positive age, such as 7d")
			}
			return cl.PruneStorage(ctx, age)
		}, show),
	}
	prune.Flags().DurationVar(&age, "older-than", 0, "minimum age of what is deleted")
	c := &cobra.Command{Use: "storage", Short: "Manage stored inputs, outputs and logs", Args: cobra.ArbitraryArgs, RunE: cli.Group, Example: status.Example}
	c.AddCommand(status, prune)
	return c
}
