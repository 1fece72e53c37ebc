package clustercmd

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// parseDrainTime reads the value of --at.
func parseDrainTime(text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	wait, err := time.ParseDuration(text)
	if err != nil {
		return time.Time{}, cli.Usagef("--at is %q: want a time with its zone, such as 2030-01-31T08:00:00+01:00, or a duration such as 36h", text)
	}
	if wait <= 0 {
		return time.Time{}, cli.Usagef("--at must be in the future: to drain now, leave it out")
	}
	return now.Add(wait), nil
}

func awaitsWindow(n *client.Node) bool { return n.Window != nil && !n.Window.Started }

// describeWindow is empty unless a node has a drain that is still to come.
func describeWindow(n *client.Node) string {
	if !awaitsWindow(n) {
		return ""
	}
	text := fmt.Sprintf("at %s UTC, by %s", cli.Stamp(&n.Window.At), n.Window.By)
	if n.Window.Reason != "" {
		text += ": " + n.Window.Reason
	}
	return cli.OneLine(text)
}

// noteWindow says what a node's window means for it now.
func noteWindow(a *cli.App, n *client.Node) {
	if !awaitsWindow(n) {
		return
	}
	name := cli.Clean(cmp.Or(n.Name, n.ID))
	a.Note("%s will be drained %s", name, describeWindow(n))
	if n.State == "draining" {
		a.Note("%s is draining already; 'holdfast nodes undrain --keep-window %[1]s' lets it take tasks until then", name)
	}
}

// showLateTasks lists the work that may outlast a node's window.
func showLateTasks(a *cli.App, n *client.Node) {
	if !awaitsWindow(n) || len(n.Window.Late) == 0 {
		return
	}
	fmt.Fprintf(a.Out, "\nThis work on %s may not end in time:\n", cli.Clean(cmp.Or(n.Name, n.ID)))
	t := a.Table("TASK", "OF", "NAMESPACE", "OWNER", "ENDS BY")
	for _, late := range n.Window.Late {
		of, end := late.Job, cmp.Or(cli.Stamp(late.EndsBy), "no time limit")
		if late.Workspace != "" {
			of, end = "workspace "+late.Workspace, "the drain moves it"
		}
		t.Row(late.Task, of, late.Namespace, late.Owner, end)
	}
	t.Print(a.Out)
}
