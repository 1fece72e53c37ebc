//go:build linux && !clientonly

package nodecmd

import (
	"context"
	"fmt"
	"os"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// requireRoot fails unless this process can create sandboxes. retry is what to run with sudo.
func requireRoot(retry string) error {
	if os.Geteuid() == 0 {
		return nil
	}
	return cli.Exit(cli.ExitCannotIsolate, fmt.Errorf("running tasks needs root, to create their sandboxes. Run:\n  %s", cli.Sudo(retry)))
}

func cannotRunTasks(cause error) error {
	return cli.Exit(cli.ExitCannotIsolate, fmt.Errorf("this host cannot run tasks: %w\n'holdfast doctor sandbox' shows the details", cause))
}

// CheckDemoHost fails where the demo's tasks would wait forever.
func CheckDemoHost(ctx context.Context, a *cli.App) error {
	if err := requireRoot("demo"); err != nil {
		return err
	}
	env, err := envLookup(a)
	if err != nil {
		return err
	}
	cfg := node.Defaults()
	if err := cfg.FromEnv(env); err != nil {
		return cli.Usagef("%w", err)
	}
	if err := node.CheckHost(ctx, cfg.Sandbox); err != nil && ctx.Err() == nil {
		return cannotRunTasks(err)
	}
	return ctx.Err()
}

// runDev runs a dev node, and fails instead of calling ready if it cannot run tasks.
// An error from ready stops the node too.
func runDev(ctx context.Context, a *cli.App, cfg node.Config, ready func(node.Ready) error) error {
	wantsTasks := cfg.CPUMillis >= 0 && cfg.MemoryBytes >= 0
	if err := requireRoot("dev --login\n" + cli.DockerAdvice); err != nil && wantsTasks {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var cannot error
	err := node.Dev(ctx, cfg, cli.DevSocket(a.Env)[0], func(r node.Ready) {
		if r.CannotIsolate != nil && wantsTasks {
			cannot = cannotRunTasks(r.CannotIsolate)
		} else {
			cannot = ready(r)
		}
		if cannot != nil {
			stop()
		}
	})
	if cannot != nil {
		return cannot
	}
	return err
}
