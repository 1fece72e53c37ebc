package clustercmd

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

func QueueCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "queue", Short: "Show who runs and who waits", Args: cli.ExactArgs(0),
		Long: `Show who runs and who waits, by namespace and user. Namespaces in which you have
no role appear as one total. SHARE is the largest part that the running tasks
reserve of the cluster's CPUs, memory or devices. 'holdfast get TASK' says how
many tasks are ahead of one.`,
		Example: "  holdfast queue\n  holdfast queue --nodes --watch 2s",
	}
	nodes := c.Flags().Bool("nodes", false, "also draw what fills each node")
	watch := c.Flags().Duration("watch", 0, "refresh at this interval")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *watch < 0 {
			return cli.Usagef("--watch must not be negative")
		}
		return a.With(func(cl *client.Client) error {
			ctx := taskio.Watching(c.Context(), a, *watch)
			return a.Repeat(ctx, *watch, func() error {
				q, err := cl.Queue(ctx, *nodes)
				if err != nil {
					return err
				}
				if *nodes && len(q.Nodes) == 0 && q.Capacity.CPUMillis > 0 {
					a.Warn("--nodes needs a role for the whole cluster")
				}
				return a.Emit(q, func() { showQueue(a, q) })
			})
		})
	}
	return c
}

// describeAmount leaves out what is zero.
func describeAmount(r client.Amount) string {
	var parts []string
	if r.CPUMillis > 0 {
		parts = append(parts, fmt.Sprintf("%g CPU", float64(r.CPUMillis)/1000))
	}
	if r.MemoryBytes > 0 {
		parts = append(parts, units.FormatSize(r.MemoryBytes))
	}
	if len(r.Devices) > 0 {
		parts = append(parts, r.Devices.String())
	}
	return strings.Join(parts, ", ")
}

func showQueue(a *cli.App, q *client.Queue) {
	a.Say("%d running and %d waiting; the cluster has %s", q.Total.Running, q.Total.Waiting, cli.Clean(cmp.Or(describeAmount(q.Capacity), "no capacity")))
	t := a.Table("NAMESPACE", "OWNER", "RUNNING", "PREEMPTIBLE", "WAITING", "LONGEST WAIT", "SHARE", "RESERVED", "QUOTA", "BORROWED")
	row := func(n client.QueueNamespace, owner string) {
		waiting, longest := fmt.Sprint(n.Waiting), ""
		if n.Delayed > 0 {
			waiting += fmt.Sprintf(" and %d delayed", n.Delayed)
		}
		if n.WaitingSince != nil {
			longest = max(0, time.Since(*n.WaitingSince)).Round(time.Second).String()
		}
		t.Row(n.Name, owner, fmt.Sprint(n.Running), fmt.Sprint(n.Preemptible), waiting, longest, fmt.Sprintf("%.0f%%", 100*n.Share),
			describeAmount(n.Reserved), describeAmount(n.Quota), describeAmount(n.Borrowed))
	}
	for _, n := range q.Namespaces {
		if len(n.Users) == 1 {
			row(n, n.Users[0].Owner)
			continue
		}
		row(n, "(all)")
		for _, u := range n.Users {
			row(client.QueueNamespace{Name: n.Name, QueueLoad: u.QueueLoad}, u.Owner)
		}
	}
	hasOthers := q.Others.Running+q.Others.Waiting > 0
	if hasOthers {
		row(client.QueueNamespace{Name: "(others)", QueueLoad: q.Others}, "")
	}
	if hasOthers || len(q.Namespaces) > 0 {
		t.Print(a.Out)
	}
	if len(q.Nodes) > 0 {
		drawNodes(a, q)
	}
}

// drawNodes gives each of the largest namespaces a letter.
func drawNodes(a *cli.App, q *client.Queue) {
	letters, legend := map[string]string{}, ""
	for i, n := range q.Namespaces[:min(len(q.Namespaces), 'Z'-'A')] {
		letters[n.Name] = string(rune('A' + i))
		legend += fmt.Sprintf("%s %s, ", letters[n.Name], cli.Clean(n.Name))
	}
	fmt.Fprintln(a.Out)
	t := a.Table("NAME", "CPU", "MEMORY", "DEVICES", "NOTE")
	for _, n := range q.Nodes {
		note := ""
		switch {
		case n.Closed:
			note = "takes no new tasks"
		case n.Kept:
			note = "kept for a waiting task"
		}
		t.Row(cmp.Or(n.Name, n.ID), fillBar(n, letters, func(r client.Amount) int64 { return r.CPUMillis }),
			fillBar(n, letters, func(r client.Amount) int64 { return r.MemoryBytes }), fillBar(n, letters, deviceUnits), note)
	}
	t.Print(a.Out)
	a.Say("%sZ others; lower case is preemptible", legend)
}

func deviceUnits(r client.Amount) (sum int64) {
	for _, units := range r.Devices {
		sum += units
	}
	return sum
}

// fillBar returns "" for a resource that the node lacks.
func fillBar(n client.QueueNode, letters map[string]string, resource func(client.Amount) int64) (bar string) {
	const cells = 24
	if resource(n.Capacity) <= 0 {
		return ""
	}
	var filled float64
	for _, part := range n.Parts {
		letter := cmp.Or(letters[part.Namespace], "Z")
		if part.Preemptible {
			letter = strings.ToLower(letter)
		}
		filled += cells * float64(resource(part.Reserved)) / float64(resource(n.Capacity))
		bar += strings.Repeat(letter, max(0, int(math.Round(min(filled, cells)))-len(bar)))
	}
	return bar + strings.Repeat(".", cells-len(bar))
}
