package backupcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func backupTakeOverCmd(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "take-over", Short: "Run restored work, and use the original's buckets and alert sinks", Args: cli.ExactArgs(0),
		Long: `A restore holds the backup's tasks, jobs, schedules and workspaces, and its
settings alerts.sinks, backup.s3, backup.restored_outputs and storage.s3, because
the cluster that made it may still be running. Run this command once that cluster
and its workers have stopped for good.

Work that must not be repeated stays held: see 'holdfast backup release'. To
decide for one setting, set or unset it first. In a shared bucket, backup.keep
never deletes the original's backups.`,
		Example: "  holdfast backup take-over --yes",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error {
				r, err := takeOver(c.Context(), a, cl, yes)
				if err != nil {
					return err
				}
				defer findHeld(c.Context(), a, cl).warn(a)
				return a.Emit(r, func() {
					if r.Released > 0 {
						a.Say("released %d of the restored tasks, jobs, schedules and workspaces", r.Released)
					}
					if len(r.Settings) > 0 {
						a.Say("now using %s", strings.Join(r.Settings, ", "))
					} else if r.Released == 0 {
						a.Say("nothing waits for a take-over")
					}
				})
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	return c
}

// heldSettings returns the change that would put the held settings in force.
func heldSettings(ctx context.Context, cl *client.Client) (names []string, change client.SettingsChange, err error) {
	list, err := cl.Settings(ctx)
	if err != nil {
		return nil, change, err
	}
	change = client.SettingsChange{Set: map[string]any{}, IfVersion: &list.Version, Comment: "taken over from the restored cluster"}
	for _, s := range list.Settings {
		if s.Held != nil {
			change.Set[s.Name] = s.Held
		}
	}
	return append([]string{}, slices.Sorted(maps.Keys(change.Set))...), change, nil
}

func backupStatus(ctx context.Context, cl *client.Client) (client.BackupStatus, error) {
	integrity, err := cl.Integrity(ctx)
	if err != nil {
		return client.BackupStatus{}, err
	}
	return integrity.Backup, nil
}

type takeOverReport struct {
	Settings []string `json:"settings"`
	Released int      `json:"released"`
}

// takeOver puts the held settings in force, and then releases the work that needs them.
func takeOver(ctx context.Context, a *cli.App, cl *client.Client, yes bool) (takeOverReport, error) {
	names, change, err := heldSettings(ctx, cl)
	if err != nil {
		return takeOverReport{}, err
	}
	err = a.Confirm(yes, func() (string, error) {
		for _, name := range names {
			fmt.Fprintln(a.Err, cli.Clean(fmt.Sprintf("%s: %s", name, change.Set[name])))
		}
		cluster, err := a.ThisCluster()
		return fmt.Sprintf("Have the original and its workers stopped for good, so that %s may run its work and use its buckets and alert sinks?", cluster), err
	})
	if err == nil && len(names) > 0 {
		_, err = cl.ChangeSettings(ctx, change)
	}
	if err != nil {
		return takeOverReport{}, err
	}
	taken, err := cl.TakeOver(ctx)
	if err != nil {
		return takeOverReport{}, err
	}
	return takeOverReport{names, taken.Released}, nil
}

func takeOverIfAsked(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags) error {
	if !flags.takeOver {
		return nil
	}
	if _, err := takeOver(ctx, a, cl, true); err != nil {
		return fmt.Errorf("%w\nThe state was restored. Run 'holdfast backup take-over'", err)
	}
	return nil
}

func backupHeldCmd(a *cli.App) *cobra.Command {
	get := func(ctx context.Context, cl *client.Client, _ []string) (*client.HeldWorkList, error) {
		return cl.HeldWork(ctx)
	}
	return &cobra.Command{
		Use: "held", Short: "List the restored work that does not run yet", Args: cli.ExactArgs(0),
		Example: "  holdfast backup held",
		RunE: cli.CallAndPrint(a, get, func(list *client.HeldWorkList) {
			t := a.Table("NAME", "NAMESPACE", "OWNER", "WAITS FOR")
			for _, h := range list.Work {
				until := "take-over"
				if h.Once {
					until = "release"
				}
				t.Row(h.Name, h.Namespace, h.Owner, until)
			}
			t.PrintThings(a.Out)
			if list.More {
				a.Warn("These are the first %d.", len(list.Work))
			}
		}),
	}
}

func backupReleaseCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "release NAME...", Short: "Let restored work run", Args: cli.SomeArgs,
		Long: `Let a restored task, job, schedule or workspace run, by the name that 'holdfast
backup held' shows. It has its secrets, mounts and network grants.

Before the take-over, an admin can try a piece this way. Afterwards, work that
must not be repeated still waits for its owner or an admin: check first that the
original cluster has not run it, and cancel it if it has.`,
		Example: "  holdfast backup release j12 workspace:dev",
		RunE: func(c *cobra.Command, names []string) error {
			return a.With(func(cl *client.Client) error {
				for _, name := range names {
					if err := cl.ReleaseHeldWork(c.Context(), name); err != nil {
						return err
					}
				}
				return a.Emit(map[string]any{"released": names}, func() { a.Say("released %s", strings.Join(names, ", ")) })
			})
		},
	}
}
