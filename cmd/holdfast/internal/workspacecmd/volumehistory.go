package workspacecmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

func volumeHistoryCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "history NAME", Short: "List the versions that a volume can go back to", Args: cli.ExactArgs(1),
		Long: `List a volume's versions, the latest first. Up to ten earlier ones are kept,
spread over the last day. They give way when the storage quota is needed.`,
		Example: "  holdfast volume history notes",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.VolumeHistory, error) {
			return cl.VolumeHistory(ctx, args[0])
		}, func(h *client.VolumeHistory) {
			rows := a.Table("VERSION", "PUBLISHED", "SIZE", "BY")
			for _, v := range h.Versions {
				rows.Row(fmt.Sprint(v.Version), cli.Stamp(&v.PublishedAt), units.FormatSize(v.SizeBytes), v.PublishedBy)
			}
			rows.PrintThings(a.Out)
		}),
	}
}

func volumeRestoreCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "restore NAME VERSION", Short: "Bring back the files of an earlier version", Args: cli.ExactArgs(2),
		Long: `Publish the files of an earlier version as a new one. The version that this
replaces joins the history. Stop a workspace that writes the volume first.`,
		Example: "  holdfast volume history notes\n  holdfast volume restore notes 12",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
			version, err := strconv.ParseUint(args[1], 10, 63)
			if err != nil || version == 0 {
				return nil, cli.Usagef("the version is %.64q, want a number from 'holdfast volume history'", args[1])
			}
			return cl.RestoreVolume(ctx, args[0], version)
		}, func(v *client.Volume) { a.Say("volume %s restored as version %d", cli.Clean(v.Name), v.Version) }),
	}
}

func volumeDiscardCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "discard NAME", Short: "Give up changes that could not be published", Args: cli.ExactArgs(1),
		Long: `Delete the changes that a volume's last writer could not publish, for example
because of the storage quota. This cannot be undone. Published versions stay.`,
		Example: "  holdfast volume discard notes",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
			return cl.DiscardVolumeChanges(ctx, args[0])
		}, func(v *client.Volume) {
			a.Say("volume %s is at version %d, with no unpublished changes", cli.Clean(v.Name), v.Version)
		}),
	}
}
