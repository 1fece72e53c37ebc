package execcmd

import (
	"context"
	"errors"
	"fmt"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

var ErrDetached = errors.New("detached")

type DetachFlags struct {
	On  bool
	Tag string
}

func startProcess(ctx context.Context, a *cli.App, workspace string, req client.ExecRequest, stdin bool, tag string) error {
	return cli.NotTheCommands(a.With(func(cl *client.Client) error {
		p, err := cl.StartProcess(ctx, workspace, client.ProcessRequest{
			Command: req.Command, Env: req.Env, WorkDir: req.WorkDir, Timeout: req.Timeout, Terminal: req.Terminal, OpenStdin: stdin, Tag: tag,
		})
		if err != nil {
			return cli.SelfFailed(ctx, err)
		}
		if p.PID == 0 && p.Result != nil {
			if err := a.Emit(p, func() { a.WarnIfAny(p.Result.Message) }); err != nil {
				return err
			}
			return cli.Silently(p.Result.ExitCode)
		}
		return a.Emit(p, func() { fmt.Fprintln(a.Out, cli.Clean(p.ID)) })
	}))
}
