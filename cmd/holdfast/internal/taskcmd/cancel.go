package taskcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func CancelCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "cancel TASK...", Short: "Cancel tasks", Args: cli.SomeIDs,
		Long: `Cancel tasks. A running task gets SIGTERM, then SIGKILL after its grace period.
Until it has stopped, it counts against its namespace's quota. 'holdfast list'
shows it as stopping, and --now ends the grace period.`,
		Example:           "  holdfast cancel t1042 t1043\n  holdfast cancel --now t1042 j12",
		ValidArgsFunction: completeTasks(a),
	}
	now := c.Flags().Bool("now", false, "send SIGKILL at once, also to tasks that were cancelled earlier")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error { return cancelEach(c.Context(), a, cl, args, *now) })
	}
	return c
}

func cancelEach(ctx context.Context, a *cli.App, cl *client.Client, ids []string, now bool) error {
	outcome := cancelAll(ctx, a, cl, slices.DeleteFunc(slices.Clone(ids), cli.IsJobID))
	cancel := func(id string) error {
		if cli.IsJobID(id) {
			j, err := cl.CancelJob(ctx, id)
			if err != nil {
				return err
			}
			return emitJobLine(a, j)
		}
		t, err := outcome(id)
		if err != nil {
			return err
		}
		if a.JSON {
			return a.EmitLine(t)
		}
		a.Say("%s  %s", t.ID, t.State)
		return nil
	}
	if !now {
		return a.Each(ids, cancel)
	}
	failures := map[string]error{}
	for _, id := range ids {
		failures[id] = cancel(id)
	}
	killed, err := killAll(ctx, cl, ids)
	if err != nil {
		return err
	}
	return a.Each(ids, func(id string) error {
		if !killed[id] {
			return failures[id]
		}
		if a.JSON && failures[id] != nil { // it had been cancelled before, so nothing is printed yet
			return a.EmitLine(map[string]string{"id": id, "state": "cancelled"})
		}
		if !a.JSON {
			a.Say("%s  killed", id)
		}
		return nil
	})
}

// killAll returns the tasks and jobs that were still stopping.
func killAll(ctx context.Context, cl *client.Client, ids []string) (map[string]bool, error) {
	killed := map[string]bool{}
	for batch := range slices.Chunk(ids, client.MaxBatch) {
		result, err := cl.Kill(ctx, batch)
		if err != nil {
			return nil, err
		}
		for _, id := range slices.Concat(result.Tasks, result.Jobs) {
			killed[id] = true
		}
	}
	return killed, nil
}

// stateOf tells a cancelled task that still runs from one that has ended.
func stateOf(t *client.Task) string {
	if t.Stopping {
		return t.State + " (stopping)"
	}
	return t.State
}
