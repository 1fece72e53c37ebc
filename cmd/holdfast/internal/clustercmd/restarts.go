package clustercmd

import (
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// showRestarts lists the work that has had to start again. It takes nil.
func showRestarts(a *cli.App, r *client.Restarts) {
	if r == nil {
		return
	}
	fmt.Fprintln(a.Out, "In the last hour, this work was stopped with its node and queued to start again:")
	t := a.Table("ID", "NAMESPACE", "NODE", "CAUSE", "AT", "ATTEMPTS", "HAD RUN")
	for _, w := range r.Work {
		t.Row(w.ID, w.Namespace, w.Node, w.Cause, cli.Stamp(&w.At), fmt.Sprint(w.Attempts), time.Duration(w.Ran).Round(time.Second).String())
	}
	t.Print(a.Out)
	if r.More > 0 {
		fmt.Fprintf(a.Out, "and %d more\n", r.More)
	}
	fmt.Fprintln(a.Out)
}
