package clustercmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const reasonUsage = "why, in one line; listings show it with who and when"

// changeNodesCmd completes a command that makes one call for each node.
func changeNodesCmd(a *cli.App, c *cobra.Command, change func(ctx context.Context, cl *client.Client, id string) (*client.Node, error)) *cobra.Command {
	c.Args = cli.SomeIDs
	c.ValidArgsFunction = completeNodes(a)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			return a.Each(args, func(node string) error {
				var n *client.Node
				err := ByName(c.Context(), cl, node, func(id string) (err error) { n, err = change(c.Context(), cl, id); return err })
				if err != nil {
					return cli.AtFlag(err, "body.reason", "--reason")
				}
				return sayNode(a, n)
			})
		})
	}
	return c
}

func sayNode(a *cli.App, n *client.Node) error {
	if a.JSON {
		return a.EmitLine(n)
	}
	a.Say("%s  %s  %d running", n.ID, n.State, n.Running)
	return nil
}

func cordonCmds(a *cli.App) []*cobra.Command {
	var reason string
	cordon := changeNodesCmd(a, &cobra.Command{
		Use: "cordon NODE...", Short: "Start no new work on nodes, and move nothing",
		Long: `Start no new work on nodes. Their tasks and running workspaces stay, unlike in a
drain. A stopped workspace resumes on another node. The cordon outlasts restarts
and drains, until 'holdfast nodes uncordon'.`,
		Example: "  holdfast nodes cordon NODE --reason 'reboot on Friday'",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.Cordon(ctx, id, reason)
	})
	cordon.Flags().StringVar(&reason, "reason", "", reasonUsage)
	uncordon := changeNodesCmd(a, &cobra.Command{
		Use: "uncordon NODE...", Short: "Lift the cordon of nodes", Example: "  holdfast nodes uncordon NODE",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.Uncordon(ctx, id)
	})
	forget := changeNodesCmd(a, &cobra.Command{
		Use: "forget-gvisor NODE...", Short: "Accept that nodes no longer offer gVisor",
		Long:    "End the warning of 'holdfast cluster status' for nodes where you removed gVisor.",
		Example: "  holdfast nodes forget-gvisor NODE",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.ForgetGVisor(ctx, id)
	})
	return []*cobra.Command{cordon, uncordon, forget}
}

// describeNote says who cordoned or drained a node, when and why. It is empty for nil.
func describeNote(a *cli.App, note *client.NodeNote) string {
	if note == nil {
		return ""
	}
	by := note.By
	if by == "" { // the leader drains a node before it removes it
		by = "the cluster"
	} else if name, ok := a.Names([]string{by})[by]; ok {
		by = name + " (" + by + ")"
	}
	text := fmt.Sprintf("by %s at %s", by, cli.Stamp(&note.At))
	if note.MoveAt != nil {
		text += " (workspaces may stay until " + cli.Stamp(note.MoveAt) + ")"
	}
	if note.Reason != "" {
		text += ": " + note.Reason
	}
	return cli.OneLine(text)
}

func noteClosures(a *cli.App, n *client.Node) {
	name := cli.Clean(cmp.Or(n.Name, n.ID))
	if n.Cordon != nil {
		a.Note("%s was cordoned %s", name, describeNote(a, n.Cordon))
	}
	if n.Drain != nil {
		a.Note("%s was drained %s", name, describeNote(a, n.Drain))
	}
}
