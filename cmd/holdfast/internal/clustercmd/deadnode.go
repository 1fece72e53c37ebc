package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func declareDeadCmd(a *cli.App) *cobra.Command {
	c := changeNodesCmd(a, &cobra.Command{
		Use: "declare-dead NODE...", Short: "Start the work of lost nodes elsewhere without waiting",
		Long: `Start the tasks and workspaces of lost nodes elsewhere now, instead of after their
--lost-after. Workspaces and volumes go on from their last saves. Jobs that wait
for a task that was cancelled there start too, also if the node has been removed.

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
		err = a.With(func(cl *client.Client) error {
			list, err := cl.Nodes(c.Context())
			if err != nil {
				return nil // the declaration may be allowed all the same, and otherwise says why not
			}
			args, err = withRemovedNodes(list.Nodes, args)
			return err
		})
		if err != nil {
			return err
		}
		return declare(c, args)
	}
	return c
}

// withRemovedNodes replaces the names that only a removed node has by its ID. Other commands do not know such names.
func withRemovedNodes(nodes []client.Node, given []string) ([]string, error) {
	resolved := slices.Clone(given)
	for i, name := range given {
		var removed []string
		for _, n := range nodes {
			if n.Name == name && n.State == "removed" {
				removed = append(removed, n.ID)
			}
		}
		switch members := nodesNamed(nodes, name, isLost); {
		case len(members) > 0 || len(removed) == 0:
		case len(removed) == 1:
			resolved[i] = removed[0]
		default:
			return nil, cli.Usagef("%d removed nodes have the name %s: give an ID, %s", len(removed), name, strings.Join(removed, " or "))
		}
	}
	return resolved, nil
}
