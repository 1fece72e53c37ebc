package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

func NodesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "nodes", Short: "List, cordon, drain and remove nodes", Aliases: []string{"node"},
		Example: "  holdfast nodes list\n  holdfast nodes drain NODE",
		Args:    cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Group(c, args)
			}
			return a.With(func(cl *client.Client) error { return listNodes(c.Context(), a, cl) })
		},
	}
	list := &cobra.Command{
		Use: "list", Short: "List the nodes", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast nodes list --json | jq -r '.nodes[] | select(.state==\"lost\").id'",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error { return listNodes(c.Context(), a, cl) })
		},
	}
	get := &cobra.Command{
		Use: "get NODE", Short: "Show a node", Args: cli.ExactArgs(1), ValidArgsFunction: completeNodes(a),
		Example: "  holdfast nodes get NODE",
		RunE: func(c *cobra.Command, args []string) error {
			return a.With(func(cl *client.Client) error {
				var n *client.Node
				err := ByName(c.Context(), cl, args[0], func(id string) (err error) { n, err = cl.Node(c.Context(), id); return err })
				if err != nil {
					return err
				}
				return a.Emit(n, func() { showNode(a, n) })
			})
		},
	}
	c.AddCommand(list, get,
		drainCmd(a, "drain", "Stop scheduling on nodes; running tasks continue and workspaces move", true),
		drainCmd(a, "undrain", "Resume scheduling on drained nodes, and cancel scheduled drains", false),
		declareDeadCmd(a), removeNodeCmd(a))
	c.AddCommand(cordonCmds(a)...)
	return c
}

func drainCmd(a *cli.App, name, short string, drain bool) *cobra.Command {
	var wait, checkpoint, keepWindow bool
	var reason, at string
	var moveAfter time.Duration
	c := &cobra.Command{
		Use: name + " NODE...", Short: short, Args: cli.SomeIDs, ValidArgsFunction: completeNodes(a),
		Example: "  holdfast nodes " + name + " NODE",
		RunE: func(c *cobra.Command, args []string) error {
			var start *time.Time
			if c.Flags().Changed("at") {
				parsed, err := parseDrainTime(at, time.Now())
				if err != nil {
					return err
				}
				start = &parsed
			}
			return a.With(func(cl *client.Client) error {
				set := func(id string) (*client.Node, error) {
					if !drain {
						return cl.Drain(c.Context(), id, client.DrainRequest{KeepWindow: keepWindow})
					}
					req := client.DrainRequest{Drain: true, Reason: reason, Checkpoint: checkpoint, At: start}
					if c.Flags().Changed("move-after") {
						req.MoveAfter = new(client.Duration(moveAfter))
					}
					return cl.Drain(c.Context(), id, req)
				}
				var drained []string // all before any wait, so that tasks do not move between them
				err := a.Each(args, func(id string) error {
					var n *client.Node
					err := ByName(c.Context(), cl, id, func(id string) (err error) { n, err = set(id); return err })
					if err != nil {
						return cli.AtFlag(cli.AtFlag(err, "body.reason", "--reason"), "body.move_after", "--move-after")
					}
					if n.Drain != nil && n.Drain.MoveAt != nil && time.Until(*n.Drain.MoveAt) > time.Second {
						a.Note("workspaces may stay on %s until %s; --move-after 0s moves them now", cli.Clean(cmp.Or(n.Name, n.ID)), cli.Stamp(n.Drain.MoveAt))
					}
					noteWindow(a, n)
					if wait {
						drained = append(drained, n.ID)
					} else {
						err = sayNode(a, n)
					}
					if start != nil && !a.JSON {
						showLateTasks(a, n)
					}
					return err
				})
				return cmp.Or(a.Each(drained, func(id string) error {
					n, err := awaitDrained(c.Context(), a, cl, id, start != nil)
					if err != nil {
						return err
					}
					return sayNode(a, n)
				}), err)
			})
		},
	}
	if drain {
		c.Flags().BoolVar(&wait, "wait", false, "return when the nodes' tasks have finished and their workspaces are saved")
		c.Flags().BoolVar(&checkpoint, "checkpoint", false, "also move tasks with --resume: each gets SIGTERM now, and then its --grace")
		c.Flags().DurationVar(&moveAfter, "move-after", 0, "give running workspaces and E2B sandboxes this long to end before they move; 0s ends an earlier wait")
		c.Flags().StringVar(&reason, "reason", "", reasonUsage)
		c.Example += "\n  holdfast nodes drain --wait --move-after 30m NODE"
		c.Example += "\n  holdfast nodes drain --wait --reason 'new disk' NODE\n  holdfast nodes drain --wait --checkpoint NODE"
		c.Flags().StringVar(&at, "at", "", "start the drain at this `TIME`, in RFC 3339 or as a duration; until then, take only tasks that end in time or are preemptible")
		c.Example += "\n  holdfast nodes drain --at 72h --reason 'new kernel' NODE"
	} else {
		c.Flags().BoolVar(&keepWindow, "keep-window", false, "keep a drain that was scheduled with --at, also if it has started")
	}
	return c
}

func removeNodeCmd(a *cli.App) *cobra.Command {
	var yes, acceptLoss bool
	c := &cobra.Command{
		Use: "remove NODE...", Short: "Remove nodes from the cluster permanently", Args: cli.SomeIDs, Aliases: []string{"rm"},
		Long: `Remove nodes from the cluster permanently. Their certificates are revoked and
their running attempts are lost. For a live node, prefer 'holdfast leave'. This
asks for confirmation on a terminal and otherwise needs --yes.

The node's workspaces are first saved and moved. Removing a server also waits
until a majority of the remaining voters hold all stored files. If either cannot
be done, the command says what is at stake and removes nothing, unless you pass
--accept-data-loss.`,
		Example:           "  holdfast nodes remove --yes NODE\n  holdfast nodes remove --accept-data-loss DEAD_SERVER",
		ValidArgsFunction: completeNodes(a),
		RunE: func(c *cobra.Command, args []string) error {
			return a.With(func(cl *client.Client) error {
				err := a.Confirm(yes, func() (string, error) {
					cluster, err := a.ThisCluster()
					if err != nil {
						return "", err
					}
					names, err := cli.NodeNames(c.Context(), cl, args)
					return fmt.Sprintf("Permanently remove %s from %s?", names, cluster), err
				})
				if err != nil {
					return err
				}
				return a.Each(args, func(id string) error {
					options, done := RemoveOptions(a, id, yes, acceptLoss)
					waiting := taskio.ThroughRestarts(c.Context(), a)
					remove := func(real string) error { id = real; return cl.RemoveNodeAndWait(waiting, real, options) }
					// Who removes a name may well mean a lost node, unless that goes by itself.
					err := byNameExcept(c.Context(), cl, id, func(n client.Node) bool { return isLost(n) && n.Ephemeral }, remove)
					done()
					if err != nil {
						return err
					}
					if a.JSON {
						return a.EmitLine(map[string]string{"removed": id})
					}
					a.Say("%s  removed", id)
					return nil
				})
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	c.Flags().BoolVar(&acceptLoss, "accept-data-loss", false, AcceptLossUsage)
	return c
}

const AcceptLossUsage = "go ahead even if stored files cannot be copied, or workspaces cannot be saved"

// RemoveOptions shows the progress of a removal and decides on a loss. done clears
// the progress line.
func RemoveOptions(a *cli.App, node string, yes, acceptLoss bool) (o client.RemoveOptions, done func()) {
	line := a.Progress("")
	var noted time.Time
	o.Progress = func(check *client.RemovalCheck) {
		text := cli.Clean(fmt.Sprintf("%s: %s", node, check))
		if line.On {
			line.Show(text)
		} else if time.Since(noted) > 10*time.Second {
			noted = time.Now()
			a.Note("%s", text)
		}
	}
	o.AcceptLoss = func(check *client.RemovalCheck) error {
		line.Clear()
		if !acceptLoss {
			advice := "Fix that and try again, or pass --accept-data-loss: " + check.Loss()
			if check.Unreachable && check.LostChunks > 0 {
				advice = "Start it again and repeat this command, or pass --accept-data-loss if its disk is gone"
			}
			if check.BreaksQuorum {
				advice = "No majority of healthy voters would remain either. Repair or add a server first; 'holdfast cluster status' shows which are healthy"
			}
			return cli.Exit(cli.ExitConflict, fmt.Errorf("%s was not removed: %s\n%s", node, check, advice))
		}
		a.Warn("%s", cli.Clean(fmt.Sprintf("without %s, %s", node, check.Loss())))
		return a.Confirm(yes, func() (string, error) { return "Remove it anyway?", nil })
	}
	return o, line.Clear
}

func isLost(n client.Node) bool { return n.State == "lost" }

// ByName does something to a node, given its ID or its name. A name means the live node.
func ByName(ctx context.Context, cl *client.Client, node string, do func(id string) error) error {
	return byNameExcept(ctx, cl, node, isLost, do)
}

// leavesItsName reports whether a node shares its name with the other one of a replacement, and that one takes the host's new work.
func leavesItsName(nodes []client.Node, n client.Node) bool {
	return slices.ContainsFunc(nodes, func(other client.Node) bool {
		return other.Name == n.Name && (other.ID == n.ReplacedBy && n.Retiring || other.ID == n.Replaces && !other.Retiring)
	})
}

// nodesNamed returns the members with a name. Those that yield count only if there is no other.
func nodesNamed(nodes []client.Node, name string, yields func(client.Node) bool) (ids []string) {
	var yielding []string
	for _, n := range nodes {
		switch {
		case n.Name != name || n.State == "removed" || leavesItsName(nodes, n):
		case yields(n):
			yielding = append(yielding, n.ID)
		default:
			ids = append(ids, n.ID)
		}
	}
	if len(ids) == 0 {
		return yielding
	}
	return ids
}

// byNameExcept is ByName with another choice of the nodes that yield their name.
func byNameExcept(ctx context.Context, cl *client.Client, node string, yields func(client.Node) bool, do func(id string) error) error {
	err := do(node)
	if client.IsForbidden(err) {
		if n, _ := cl.Node(ctx, node); n != nil && n.State == "removed" {
			// The refusal is one of the node, and not of who asks.
			return cli.Exit(cli.ExitConflict, fmt.Errorf("node %s was removed from the cluster permanently: its machine can only join as a new one", node))
		}
	}
	if !client.IsNotFound(err) {
		return err
	}
	l, listErr := cl.Nodes(ctx)
	if listErr != nil {
		return err
	}
	ids := nodesNamed(l.Nodes, node, yields)
	switch len(ids) {
	case 0:
		return fmt.Errorf("%w\n'holdfast nodes' lists them, with their names", err)
	case 1:
		return do(ids[0])
	}
	return cli.Usagef("%d nodes have the name %s: give an ID, %s", len(ids), node, strings.Join(ids, " or "))
}

func listNodes(ctx context.Context, a *cli.App, cl *client.Client) error {
	l, err := cl.Nodes(ctx)
	if err != nil {
		return err
	}
	return a.Emit(l, func() {
		columns := []string{"ID", "NAME", "STATE", "ROLE", "ADDRESS", "CPU", "MEMORY", "RUNNING", "WEAKER", "LABELS"}
		if slices.ContainsFunc(l.Nodes, func(n client.Node) bool { return len(n.Devices)+len(n.UsedDevices) > 0 }) {
			columns = append(columns, "DEVICES")
		}
		t := a.Table(columns...)
		for _, n := range l.Nodes {
			if n.State == "cordoned" && n.Retiring {
				n.State = "retiring"
			}
			if n.State == "ready" && n.NoTasks != "" {
				n.State += ",no-tasks"
			}
			if awaitsWindow(&n) {
				n.State += ",window"
			}
			row := []string{n.ID, n.Name, n.State, presentRole(&n), n.Addr,
				fmt.Sprintf("%d/%dm", n.UsedCPUMillis, n.CPUMillis),
				units.FormatSize(n.UsedMemoryBytes) + "/" + units.FormatSize(n.MemoryBytes), fmt.Sprint(n.Running), strings.Join(n.Weaker, ","), cli.Labels(n.Labels),
				deviceUseOf(&n)}
			t.Row(row[:len(columns)]...)
		}
		t.PrintThings(a.Out)
		for _, n := range l.Nodes {
			noteClosures(a, &n)
			noteWindow(a, &n)
			if n.NoTasks != "" {
				a.Note("%s runs no tasks: %s", cli.Clean(cmp.Or(n.Name, n.ID)), cli.Clean(n.NoTasks))
			} else if n.LowDisk {
				a.Note("%s is low on disk space: %s", cli.Clean(cmp.Or(n.Name, n.ID)), freeDisk(&n))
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
	return units.FormatSize(n.FreeDiskBytes) + " of " + units.FormatSize(n.DiskBytes) + " free"
}

func deviceUseOf(n *client.Node) string {
	text := cli.DeviceUse(n.UsedDevices, n.Devices)
	if len(n.GPUModels) > 0 {
		text += " (" + strings.ReplaceAll(n.GPUModels.String(), "=", ":") + ")" // as --gpus takes them
	}
	return text
}

func devicesOf(n *client.Node) string {
	text := deviceUseOf(n)
	if n.DeviceReservePercent > 0 {
		text = cmp.Or(text, "none now")
		text += fmt.Sprintf("; %d%% of its CPUs and memory are kept for tasks with a device", n.DeviceReservePercent)
	}
	return text
}

func showNode(a *cli.App, n *client.Node) {
	a.Fields("ID", n.ID, "Name", n.Name, "State", n.State, "Cordoned", describeNote(a, n.Cordon), "Drained", describeNote(a, n.Drain),
		"Next drain", describeWindow(n),
		"Role", presentRole(n), "Address", n.Addr, "Version", n.Version, "Features", featureLevel(n.FeatureLevel),
		"CPU", fmt.Sprintf("%d of %d millis", n.UsedCPUMillis, n.CPUMillis),
		"Memory", units.FormatSize(n.UsedMemoryBytes)+" of "+units.FormatSize(n.MemoryBytes), "Disk", freeDisk(n), "Devices", devicesOf(n),
		"Running", fmt.Sprint(n.Running), "Labels", cli.Labels(n.Labels), "Abilities", strings.Join(n.Abilities, ", "),
		"Weaker", strings.Join(n.Weaker, ", "), "No tasks", n.NoTasks, "Replaces", n.Replaces, "Replaced by", n.ReplacedBy,
		"Stays because", n.ExitWaitsFor.String(), "Gossip", n.Gossip)
	showLateTasks(a, n)
}

func completeNodes(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.Complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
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
}
