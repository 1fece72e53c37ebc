package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
)

func (a *app) nodesCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "nodes", Short: "List, cordon, drain and remove nodes", Aliases: []string{"node"},
		Example: "  holdfast nodes list\n  holdfast nodes drain NODE",
		Args:    cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return group(c, args)
			}
			return a.with(func(cl *client.Client) error { return a.listNodes(c.Context(), cl) })
		},
	}
	list := &cobra.Command{
		Use: "list", Short: "List the nodes", Args: exactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast nodes list --json | jq -r '.nodes[] | select(.state==\"lost\").id'",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.with(func(cl *client.Client) error { return a.listNodes(c.Context(), cl) })
		},
	}
	get := &cobra.Command{
		Use: "get NODE", Short: "Show a node", Args: exactArgs(1), ValidArgsFunction: a.completeNodes,
		Example: "  holdfast nodes get NODE",
		RunE: func(c *cobra.Command, args []string) error {
			return a.with(func(cl *client.Client) error {
				var n *client.Node
				err := byName(c.Context(), cl, args[0], func(id string) (err error) { n, err = cl.Node(c.Context(), id); return err })
				if err != nil {
					return err
				}
				return a.emit(n, func() { a.showNode(n) })
			})
		},
	}
	c.AddCommand(list, get,
		a.drainCmd("drain", "Stop scheduling on nodes; running tasks continue and workspaces move", true),
		a.drainCmd("undrain", "Resume scheduling on drained nodes", false),
		a.removeNodeCmd())
	c.AddCommand(a.cordonCmds()...)
	return c
}

func (a *app) drainCmd(name, short string, drain bool) *cobra.Command {
	var wait bool
	var reason string
	c := &cobra.Command{
		Use: name + " NODE...", Short: short, Args: someIDs, ValidArgsFunction: a.completeNodes,
		Example: "  holdfast nodes " + name + " NODE",
		RunE: func(c *cobra.Command, args []string) error {
			return a.with(func(cl *client.Client) error {
				set := func(id string) (*client.Node, error) {
					if drain {
						return cl.DrainBecause(c.Context(), id, reason)
					}
					return cl.Drain(c.Context(), id, false)
				}
				var drained []string // all before any wait, so that tasks do not move between them
				err := a.each(args, func(id string) error {
					var n *client.Node
					err := byName(c.Context(), cl, id, func(id string) (err error) { n, err = set(id); return err })
					if err != nil {
						return atFlag(err, "body.reason", "--reason")
					}
					if wait {
						drained = append(drained, n.ID)
						return nil
					}
					return a.sayNode(n)
				})
				return cmp.Or(a.each(drained, func(id string) error {
					n, err := a.awaitDrained(c.Context(), cl, id)
					if err != nil {
						return err
					}
					return a.sayNode(n)
				}), err)
			})
		},
	}
	if drain {
		c.Flags().BoolVar(&wait, "wait", false, "return when the nodes' tasks have finished and their workspaces are saved")
		c.Flags().StringVar(&reason, "reason", "", reasonUsage)
		c.Example += "\n  holdfast nodes drain --wait --reason 'new disk' NODE"
	}
	return c
}

func (a *app) removeNodeCmd() *cobra.Command {
	var yes, acceptLoss bool
	c := &cobra.Command{
		Use: "remove NODE...", Short: "Remove nodes from the cluster permanently", Args: someIDs, Aliases: []string{"rm"},
		Long: `Remove nodes from the cluster permanently. Their certificates are revoked and
their running attempts are lost. For a live node, prefer 'holdfast leave'. This
asks for confirmation on a terminal and otherwise needs --yes.

The node's workspaces are first saved and moved. Removing a server also waits
until a majority of the remaining voters hold all stored files. If either cannot
be done, the command says what is at stake and removes nothing, unless you pass
--accept-data-loss.`,
		Example:           "  holdfast nodes remove --yes NODE\n  holdfast nodes remove --accept-data-loss DEAD_SERVER",
		ValidArgsFunction: a.completeNodes,
		RunE: func(c *cobra.Command, args []string) error {
			return a.with(func(cl *client.Client) error {
				err := a.confirm(yes, func() (string, error) {
					cluster, err := a.thisCluster()
					if err != nil {
						return "", err
					}
					names, err := nodeNames(c.Context(), cl, args)
					return fmt.Sprintf("Permanently remove %s from %s?", names, cluster), err
				})
				if err != nil {
					return err
				}
				return a.each(args, func(id string) error {
					options, done := a.removeOptions(id, yes, acceptLoss)
					err := byName(c.Context(), cl, id, func(real string) error { id = real; return cl.RemoveNodeAndWait(c.Context(), real, options) })
					done()
					if err != nil {
						return err
					}
					if a.json {
						return a.emitLine(map[string]string{"removed": id})
					}
					a.say("%s  removed", id)
					return nil
				})
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	c.Flags().BoolVar(&acceptLoss, "accept-data-loss", false, acceptLossUsage)
	return c
}

const acceptLossUsage = "go ahead even if stored files cannot be copied, or workspaces cannot be saved"

// removeOptions shows the progress of a removal and decides on a loss. done clears
// the progress line.
func (a *app) removeOptions(node string, yes, acceptLoss bool) (o client.RemoveOptions, done func()) {
	line := a.progress("")
	var noted time.Time
	o.Progress = func(check *client.RemovalCheck) {
		text := clean(fmt.Sprintf("%s: %s", node, check))
		if line.on {
			line.show(text)
		} else if time.Since(noted) > 10*time.Second {
			noted = time.Now()
			a.note("%s", text)
		}
	}
	o.AcceptLoss = func(check *client.RemovalCheck) error {
		line.clear()
		if !acceptLoss {
			advice := "Fix that and try again, or pass --accept-data-loss: " + check.Loss()
			if check.Unreachable && check.LostChunks > 0 {
				advice = "Start it again and repeat this command, or pass --accept-data-loss if its disk is gone"
			}
			return &exitError{exitConflict, fmt.Errorf("%s was not removed: %s\n%s", node, check, advice)}
		}
		a.warn("%s", clean(fmt.Sprintf("without %s, %s", node, check.Loss())))
		return a.confirm(yes, func() (string, error) { return "Remove it anyway?", nil })
	}
	return o, line.clear
}

// byName does something to a node. What is no ID may be a name, if one node
// alone has it.
func byName(ctx context.Context, cl *client.Client, node string, do func(id string) error) error {
	err := do(node)
	if client.IsForbidden(err) {
		if n, _ := cl.Node(ctx, node); n != nil && n.State == "removed" {
			// The refusal is one of the node, and not of who asks.
			return &exitError{exitConflict, fmt.Errorf("node %s was removed from the cluster permanently: its machine can only join as a new one", node)}
		}
	}
	if !client.IsNotFound(err) {
		return err
	}
	l, listErr := cl.Nodes(ctx)
	if listErr != nil {
		return err
	}
	var ids []string
	for _, n := range l.Nodes {
		if n.Name == node && n.State != "removed" {
			ids = append(ids, n.ID)
		}
	}
	switch len(ids) {
	case 0:
		return fmt.Errorf("%w\n'holdfast nodes' lists them, with their names", err)
	case 1:
		return do(ids[0])
	}
	return usagef("%d nodes have the name %s: give an ID, %s", len(ids), node, strings.Join(ids, " or "))
}

func (a *app) listNodes(ctx context.Context, cl *client.Client) error {
	l, err := cl.Nodes(ctx)
	if err != nil {
		return err
	}
	return a.emit(l, func() {
		t := a.table("ID", "NAME", "STATE", "ROLE", "ADDRESS", "CPU", "MEMORY", "RUNNING", "WEAKER", "LABELS")
		for _, n := range l.Nodes {
			if n.State == "ready" && n.NoTasks != "" {
				n.State += ",no-tasks"
			}
			t.row(n.ID, n.Name, n.State, presentRole(&n), n.Addr,
				fmt.Sprintf("%d/%dm", n.UsedCPUMillis, n.CPUMillis),
				size(n.UsedMemoryBytes)+"/"+size(n.MemoryBytes), fmt.Sprint(n.Running), strings.Join(n.Weaker, ","), labels(n.Labels))
		}
		t.printThings(a.out)
		for _, n := range l.Nodes {
			a.noteClosures(&n)
			if n.NoTasks != "" {
				a.note("%s runs no tasks: %s", clean(cmp.Or(n.Name, n.ID)), clean(n.NoTasks))
			} else if n.LowDisk {
				a.note("%s is low on disk space: %s", clean(cmp.Or(n.Name, n.ID)), freeDisk(&n))
			}
		}
	})
}

// presentRole is empty for a removed node. The API calls any node outside the Raft group a worker.
func presentRole(n *client.Node) string {
	if n.State == "removed" {
		return ""
	}
	return n.Role
}

func freeDisk(n *client.Node) string {
	if n.DiskBytes == 0 {
		return ""
	}
	return size(n.FreeDiskBytes) + " of " + size(n.DiskBytes) + " free"
}

func (a *app) showNode(n *client.Node) {
	a.fields("ID", n.ID, "Name", n.Name, "State", n.State, "Cordoned", a.describeNote(n.Cordon), "Drained", a.describeNote(n.Drain),
		"Role", presentRole(n), "Address", n.Addr, "Version", n.Version, "Features", featureLevel(n.FeatureLevel),
		"CPU", fmt.Sprintf("%d of %d millis", n.UsedCPUMillis, n.CPUMillis),
		"Memory", size(n.UsedMemoryBytes)+" of "+size(n.MemoryBytes), "Disk", freeDisk(n),
		"Running", fmt.Sprint(n.Running), "Labels", labels(n.Labels), "Abilities", strings.Join(n.Abilities, ", "),
		"Weaker", strings.Join(n.Weaker, ", "), "No tasks", n.NoTasks, "Gossip", n.Gossip)
}

func (a *app) completeNodes(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
		l, err := cl.Nodes(ctx, client.Stale(0))
		if err != nil {
			return nil, err
		}
		out := map[string]string{}
		for _, n := range l.Nodes {
			out[n.ID] = n.Name + " " + n.State
		}
		return out, nil
	})
}
