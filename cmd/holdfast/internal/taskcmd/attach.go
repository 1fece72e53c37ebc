package taskcmd

import (
	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/jobcmd"
	"holdfast/cmd/holdfast/internal/taskio"
)

func AttachCmd(a *cli.App) *cobra.Command {
	var allAttempts bool
	c := &cobra.Command{
		Use: "attach ID", Short: "Follow a task or job to its end and fetch its outputs", Args: cli.ExactArgs(1),
		Long: `Continue where 'holdfast run' stopped: print the output of a task or job, wait for
its end, copy its outputs here and exit as run would. Ctrl-C leaves it running.`,
		Example: "  holdfast attach t1042\n  holdfast attach j12 --all-attempts",
		RunE: func(c *cobra.Command, args []string) error {
			if allAttempts && a.JSON {
				return cli.Usagef("--all-attempts prints output, which --json does not")
			}
			return cli.NotTheCommands(a.With(func(cl *client.Client) error {
				ctx, id := c.Context(), args[0]
				if cli.IsJobID(id) {
					j, err := jobcmd.WatchJob(ctx, a, cl, id, taskio.IsSingleTask)
					if err != nil {
						return cli.SelfFailed(ctx, err)
					}
					if !taskio.IsSingleTask(j) {
						return jobcmd.JobResults(ctx, a, cl, j, allAttempts)
					}
					id = j.Steps[0].Task
				}
				t, err := cl.Get(ctx, id)
				if err != nil {
					return cli.SelfFailed(ctx, err)
				}
				return taskio.Reattach(ctx, a, cl, t, allAttempts)
			}))
		},
	}
	taskio.AddAllAttempts(c.Flags(), &allAttempts)
	return c
}
