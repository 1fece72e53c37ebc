package accesscmd

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

func NamespaceCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "namespace", Short: "Separate tenants and set their quotas", Aliases: []string{"namespaces"},
		Long: `A namespace holds one tenant's tasks and secrets. Select one for any command with
--namespace or HOLDFAST_NAMESPACE. 'holdfast token create --namespace NAME'
creates a token that reaches no other.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(namespaceCreateCmd(a), namespaceQuotaCmd(a), namespaceDeleteCmd(a), &cobra.Command{
		Use: "list", Short: "List your namespaces with their usage and quotas", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast namespace list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.NamespaceList, error) {
			return cl.Namespaces(ctx)
		}, func(l *client.NamespaceList) { showNamespaces(a, l.Namespaces...) }),
	})
	return c
}

func showNamespaces(a *cli.App, list ...client.Namespace) {
	number := func(n int64) string { return fmt.Sprint(n) }
	cpus := func(millis int64) string { return fmt.Sprint(float64(millis) / 1000) }
	of := func(format func(int64) string, used, limit int64) string {
		if limit == 0 {
			return format(used)
		}
		return format(used) + " of " + format(limit)
	}
	columns := []string{"NAME", "RUNNING", "QUEUED", "CPUS", "MEMORY", "WEIGHT"}
	hasDevices := slices.ContainsFunc(list, func(n client.Namespace) bool { return n.Quota.Devices != nil || n.Usage.Devices != nil })
	if hasDevices {
		columns = append(columns, "DEVICES")
	}
	if slices.ContainsFunc(list, func(n client.Namespace) bool { return describeCaps(n.Quota) != "" }) {
		columns = append(columns, "EACH TASK")
	}
	t := a.Table(columns...)
	for _, n := range list {
		u, q := n.Usage, n.Quota
		running := number(u.Running)
		if u.Stopping > 0 {
			running += fmt.Sprintf(" and %d stopping", u.Stopping)
		}
		row := []string{n.Name, running, of(number, u.Queued, q.QueuedTasks), of(cpus, u.CPUMillis, q.CPUMillis), of(units.FormatSize, u.MemoryBytes, q.MemoryBytes), number(max(q.Weight, 1))}
		if hasDevices {
			row = append(row, cli.DeviceUse(u.Devices.Get(), q.Devices.Get()))
		}
		row = append(row, describeCaps(q))
		t.Row(row[:len(columns)]...)
	}
	t.PrintThings(a.Out)
}

// quotaFlags adds the flags of a quota. apply sets the limits that were given.
func quotaFlags(f *pflag.FlagSet) (apply func(*client.Quota) error) {
	queued := f.Int64("max-queued", 0, "most tasks that may be queued; 0 is no limit")
	cpus := f.Float64("max-cpus", 0, "most CPUs for running tasks, as in 8 or 0.5; 0 is no limit")
	memory := f.String("max-memory", "", "most memory for running tasks, as in 16GiB; 0 is no limit")
	weight := f.Int64("weight", 1, "share of a busy cluster, relative to other namespaces")
	readDevices := cli.DeviceFlags(f, "max-gpus", "most GPUs for running tasks; 0 is no limit",
		"max-device", "most devices of another kind for running tasks, as `KIND=N`; 0 is no limit (repeatable)")
	applyCaps := capFlags(f)
	return func(q *client.Quota) (err error) {
		if *weight < 1 {
			return cli.Usagef("--weight must be at least 1")
		}
		if f.Changed("weight") {
			q.Weight = *weight
		}
		if inRange := *cpus >= 0.01 && *cpus <= 1e9; *queued < 0 || *cpus != 0 && !inRange {
			return cli.Usagef("--max-queued must not be negative, and --max-cpus must be 0 or at least 0.01")
		}
		if f.Changed("max-queued") {
			q.QueuedTasks = *queued
		}
		if f.Changed("max-cpus") {
			q.CPUMillis = int64(math.Round(*cpus * 1000))
		}
		if f.Changed("max-memory") {
			if q.MemoryBytes, err = units.ParseSize(*memory); err != nil {
				return cli.Usagef("--max-memory: %w", err)
			}
		}
		changed, err := readDevices()
		if err != nil {
			return err
		}
		if changed != nil {
			limits := client.Devices{}
			maps.Copy(limits, q.Devices.Get())
			maps.Copy(limits, changed)
			q.Devices = &limits
		}
		return applyCaps(q)
	}
}

func namespaceCreateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a namespace", Args: cli.ExactArgs(1),
		Example: "  holdfast namespace create ml --max-cpus 8 --max-memory 16GiB",
	}
	apply := quotaFlags(c.Flags())
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Namespace, error) {
		req := client.NamespaceRequest{Name: args[0]}
		if err := apply(&req.Quota); err != nil {
			return nil, err
		}
		return cl.CreateNamespace(ctx, req)
	}, func(n *client.Namespace) { a.Say("namespace %s created", cli.Clean(n.Name)) })
	return c
}

func namespaceQuotaCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "quota NAME", Short: "Show or change a namespace's quota", Args: cli.ExactArgs(1),
		Long: `Show or change a namespace's quota. Limits that you do not give stay as they are.
Tasks wait for CPU, memory and devices; submissions beyond --max-queued are
refused.`,
		Example: "  holdfast namespace quota ml --max-queued 10000\n  holdfast namespace quota default --max-priority 50 --default-max-cpus 2 --max-cpus-ceiling 8",
	}
	apply := quotaFlags(c.Flags())
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Namespace, error) {
		l, err := cl.Namespaces(ctx)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(l.Namespaces, func(n client.Namespace) bool { return n.Name == args[0] })
		if i < 0 {
			return nil, notListed("namespace", args[0])
		}
		n := &l.Namespaces[i]
		quota := n.Quota
		if err := apply(&quota); err != nil || quota == n.Quota {
			return n, err
		}
		changed, err := cl.SetQuota(ctx, n.Name, quota)
		if err == nil && quota.DefaultLostAfter > n.Quota.DefaultLostAfter {
			a.Note("work that was submitted earlier keeps its tolerance: raise it with 'holdfast job update ID --lost-after %v'", time.Duration(quota.DefaultLostAfter))
		}
		return changed, err
	}, func(n *client.Namespace) { showNamespaces(a, *n) })
	return c
}

// notListed is the error for a name that the list command of its kind lacks.
func notListed(kind, name string) error {
	return cli.Exit(cli.ExitNotFound, fmt.Errorf("%s %q does not exist: see holdfast %[1]s list", kind, name))
}

func namespaceDeleteCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete an empty namespace", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Long: `Delete a namespace with its tokens, role bindings and finished tasks. It must
have no unfinished tasks, secrets or other objects. Cancelled tasks that are still
stopping are killed.`,
		Example: "  holdfast namespace delete ml --yes",
	}
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
		err := a.Confirm(*yes, func() (string, error) {
			cluster, err := a.ThisCluster()
			return fmt.Sprintf("Delete namespace %s of %s, with its tokens, role bindings and finished tasks?", cli.Clean(args[0]), cluster), err
		})
		if err != nil {
			return nil, err
		}
		return map[string]string{"deleted": args[0]}, cl.DeleteNamespace(ctx, args[0])
	}, func(result map[string]string) { a.Say("namespace %s deleted", result["deleted"]) })
	return c
}
