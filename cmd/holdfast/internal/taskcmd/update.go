package taskcmd

import (
	"context"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func UpdateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "update TASK", Short: "Change a task's timeout", Args: cli.ExactArgs(1),
		Long: `Change the timeout of a queued or running task. It counts from the start of the
attempt, so a task that has already run for longer ends now. 'holdfast get'
shows the new deadline.`,
		Example:           "  holdfast update t1042 --timeout 72h",
		ValidArgsFunction: completeTasks(a),
	}
	timeout := c.Flags().Duration("timeout", 0, "maximum run time per attempt, counted from its start")
	update := func(ctx context.Context, cl *client.Client, args []string) (*client.Task, error) {
		switch {
		case *timeout <= 0:
			return nil, cli.Usagef("give a positive --timeout, such as 72h")
		case cli.IsJobID(args[0]):
			return nil, cli.Usagef("%s is a job: use holdfast job update %[1]s --timeout %v", cli.Clean(args[0]), *timeout)
		}
		return cl.UpdateTask(ctx, args[0], client.TaskUpdate{Timeout: client.Duration(*timeout)})
	}
	c.RunE = cli.CallAndPrint(a, update, func(t *client.Task) { a.Say("task %s may run for %v in all", t.ID, *timeout) })
	return c
}
