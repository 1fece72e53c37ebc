package clustercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func declareDeadCmd(a *cli.App) *cobra.Command {
	c := changeNodesCmd(a, &cobra.Command{
		Use: "declare-dead NODE...", Short: "Start the work of lost nodes elsewhere without waiting",
		Long: `Start the tasks and workspaces of lost nodes elsewhere now, instead of after their
--lost-after. Workspaces and volumes go on from their last saves.

This is your promise that the nodes run nothing, as when they are switched off.
If one is only cut off, its tasks run twice at the same time. A node that still
responds is refused. A node that comes back takes tasks again.

This asks for confirmation on a terminal and otherwise needs --yes.`,
		Example: "  holdfast nodes declare-dead NODE",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.DeclareDead(ctx, id)
	})
	yes := c.Flags().BoolP("yes", "y", false, "skip the confirmation prompt")
	declare := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := a.With(func(cl *client.Client) error {
			return a.Confirm(*yes, func() (string, error) {
				names, err := cli.NodeNames(c.Context(), cl, args)
				return fmt.Sprintf("Are you sure that nothing runs on %s?", names), err
			})
		})
		if err != nil {
			return err
		}
		return declare(c, args)
	}
	return c
}
