package taskcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
)

func UpdateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "update TASK", Short: "Change a task's timeout, priority or limits", Args: cli.ExactArgs(1),
		Long: `Change a queued or running task. Its GPUs, CPUs, memory and disk can change only
while it is queued. The timeout counts from the start of the attempt, so a task that
has already run for longer ends now. 'holdfast get' shows the new deadline.`,
		Example:           "  holdfast update t1042 --timeout 72h\n  holdfast update t1043 --priority 80 --memory 4GiB",
		ValidArgsFunction: completeTasks(a),
	}
	read := clispec.UpdateFlags(c.Flags())
	var change client.TaskUpdate
	update := func(ctx context.Context, cl *client.Client, args []string) (_ *client.Task, err error) {
		switch change, err = read(); {
		case err != nil:
			return nil, err
		case change == client.TaskUpdate{}:
			return nil, cli.Usagef("give a positive --timeout, such as 72h, or --priority, --lost-after, --gpus, --cpus, --memory or --disk")
		case cli.IsJobID(args[0]):
			return nil, cli.Usagef("%s is a job: use holdfast job update %[1]s with the same flags", cli.Clean(args[0]))
		}
		return cl.UpdateTask(ctx, args[0], change)
	}
	c.RunE = cli.CallAndPrint(a, update, func(t *client.Task) {
		if change.Timeout == 0 {
			a.Say("task %s updated", t.ID)
			return
		}
		a.Say("task %s may run for %v in all", t.ID, time.Duration(change.Timeout))
	})
	return c
}
