package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
)

const reasonUsage = "why, in one line; listings show it with who and when"

// changeNodesCmd completes a command that makes one call for each node.
func (a *app) changeNodesCmd(c *cobra.Command, change func(ctx context.Context, cl *client.Client, id string) (*client.Node, error)) *cobra.Command {
	c.Args = someIDs
	c.ValidArgsFunction = a.completeNodes
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			return a.each(args, func(node string) error {
				var n *client.Node
				err := byName(c.Context(), cl, node, func(id string) (err error) { n, err = change(c.Context(), cl, id); return err })
				if err != nil {
					return atFlag(err, "body.reason", "--reason")
				}
				return a.sayNode(n)
			})
		})
	}
	return c
}

func (a *app) sayNode(n *client.Node) error {
	if a.json {
		return a.emitLine(n)
	}
	a.say("%s  %s  %d running", n.ID, n.State, n.Running)
	return nil
}

func (a *app) cordonCmds() []*cobra.Command {
	var reason string
	cordon := a.changeNodesCmd(&cobra.Command{
		Use: "cordon NODE...", Short: "Start no new work on nodes, and move nothing",
		Long: `Start no new work on nodes. Their tasks and running workspaces stay, unlike in a
drain. A stopped workspace resumes on another node. The cordon outlasts restarts
and drains, until 'holdfast nodes uncordon'.`,
		Example: "  holdfast nodes cordon NODE --reason 'reboot on Friday'",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.Cordon(ctx, id, reason)
	})
	cordon.Flags().StringVar(&reason, "reason", "", reasonUsage)
	uncordon := a.changeNodesCmd(&cobra.Command{
		Use: "uncordon NODE...", Short: "Lift the cordon of nodes", Example: "  holdfast nodes uncordon NODE",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.Uncordon(ctx, id)
	})
	forget := a.changeNodesCmd(&cobra.Command{
		Use: "forget-gvisor NODE...", Short: "Accept that nodes no longer offer gVisor",
		Long:    "End the warning of 'holdfast cluster status' for nodes where you removed gVisor.",
		Example: "  holdfast nodes forget-gvisor NODE",
	}, func(ctx context.Context, cl *client.Client, id string) (*client.Node, error) {
		return cl.ForgetGVisor(ctx, id)
	})
	return []*cobra.Command{cordon, uncordon, forget}
}

// describeNote says who cordoned or drained a node, when and why. It is empty for nil.
func (a *app) describeNote(note *client.NodeNote) string {
	if note == nil {
		return ""
	}
	by := note.By
	if name, ok := a.names([]string{by})[by]; ok {
		by = name + " (" + by + ")"
	}
	text := fmt.Sprintf("by %s at %s", by, stamp(&note.At))
	if note.Reason != "" {
		text += ": " + note.Reason
	}
	return oneLine(text)
}

func (a *app) noteClosures(n *client.Node) {
	name := clean(cmp.Or(n.Name, n.ID))
	if n.Cordon != nil {
		a.note("%s was cordoned %s", name, a.describeNote(n.Cordon))
	}
	if n.Drain != nil {
		a.note("%s was drained %s", name, a.describeNote(n.Drain))
	}
}
