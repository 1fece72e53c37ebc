package main

import (
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/taskpipe"
)

func init() { registerCommand("work", (*app).taskPipeCmd) }

func (a *app) taskPipeCmd() *cobra.Command {
	var flags specFlags
	c := &cobra.Command{
		Use: "task-pipe [flags]", Short: "Run tasks for the Python package", Hidden: true, Args: exactArgs(0),
		Long: `Run tasks for the Python package, which sends requests on standard input. The flags
are those of run, and apply to every task. The protocol is private.`,
		Example: "  holdfast task-pipe --memory 1GiB",
		RunE: func(c *cobra.Command, _ []string) error {
			if flags.stdin {
				return usagef("--stdin cannot be used here")
			}
			template, err := flags.spec(c.Flags(), nil, nil)
			if err != nil {
				return err
			}
			signal.Ignore(syscall.SIGPIPE) // if the parent dies, its tasks must still be cancelled
			return a.with(func(cl *client.Client) error {
				warn := func(message string) { a.warn("%s", clean(message)) }
				return taskpipe.Serve(c.Context(), cl, template, a.in, a.out, warn, a.connectionFlags()...)
			})
		},
	}
	flags.add(c.Flags())
	return c
}
