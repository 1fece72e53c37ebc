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

// holdLevel is the feature level from which a restore holds the backup's outward settings.
const holdLevel = 4

func backupTakeOverCmd(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "take-over", Short: "Use the buckets and alert sinks of the cluster that was restored", Args: cli.ExactArgs(0),
		Long: `A restore holds back the backup's alerts.sinks, backup.s3 and storage.s3, because
the cluster that made it may still use them. Restored work with --output-to waits
too, for backup.restored_outputs. Run this command once this cluster replaces
that one. To decide for one setting, set or unset it instead.`,
		Example: "  holdfast backup take-over --yes",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error {
				names, err := takeOver(c.Context(), a, cl, yes)
				if err != nil {
					return err
				}
				return a.Emit(map[string]any{"settings": names}, func() {
					if len(names) == 0 {
						a.Say("no settings are held")
						return
					}
					a.Say("now using %s", strings.Join(names, ", "))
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

// takeOver puts the held settings in force, and returns their names.
func takeOver(ctx context.Context, a *cli.App, cl *client.Client, yes bool) ([]string, error) {
	names, change, err := heldSettings(ctx, cl)
	if err != nil || len(names) == 0 {
		return names, err
	}
	err = a.Confirm(yes, func() (string, error) {
		for _, name := range names {
			fmt.Fprintln(a.Err, cli.Clean(fmt.Sprintf("%s: %s", name, change.Set[name])))
		}
		cluster, err := a.ThisCluster()
		return fmt.Sprintf("Let %s write and send alerts there?", cluster), err
	})
	if err == nil {
		_, err = cl.ChangeSettings(ctx, change)
	}
	return names, err
}

// afterRestore takes the held settings over if the flags say so, and otherwise names them.
func afterRestore(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags) (held []string, err error) {
	if flags.takeOver {
		if _, err := takeOver(ctx, a, cl, true); err != nil {
			return nil, fmt.Errorf("%w\nThe state was restored. Run 'holdfast backup take-over'", err)
		}
		return nil, nil
	}
	held, _, err = heldSettings(ctx, cl)
	if err != nil {
		a.Warn("Could not list the settings that the restore holds back; see 'holdfast cluster integrity': %s", cli.Clean(err.Error()))
	} else if len(held) > 0 {
		a.Warn("This cluster does not use the backup's %s.\nIf it replaces the original, run 'holdfast backup take-over'.", strings.Join(held, ", "))
	}
	return held, nil
}

// warnIfNothingIsHeld comes before a restore.
func warnIfNothingIsHeld(ctx context.Context, a *cli.App, cl *client.Client) {
	if status, err := cl.Cluster(ctx); err == nil && status.FeatureLevel < holdLevel {
		a.Warn("At feature level %d, this cluster starts using the backup's buckets and alert sinks at once.", status.FeatureLevel)
	}
}
