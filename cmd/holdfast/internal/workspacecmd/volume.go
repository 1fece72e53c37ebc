package workspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/internal/units"
)

// VolumeCmd returns the commands for volumes.
func VolumeCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "volume", Short: "Keep directories apart from any one sandbox", Aliases: []string{"volumes"},
		Long: `A volume is a named directory in a namespace. Tasks, jobs, workspaces and
templates mount it with --volume NAME:/path[:MODE].

  ro     any number of readers, each with the version that it started with
  cache  a private writable view, which is published if the task succeeds
  rw     one writer at a time, whose changes are always published`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(volumeCreateCmd(a), volumeListCmd(a), volumeGetCmd(a), volumeUpdateCmd(a), volumeDeleteCmd(a), volumeCopyCmd(a), volumeFilesCmd(a), volumeRemoveCmd(a))
	c.AddCommand(volumeHistoryCmd(a), volumeRestoreCmd(a), volumeDiscardCmd(a))
	return c
}

// volumeOptionFlags declares the flags of create and update, and returns the function that reads them.
func volumeOptionFlags(f *pflag.FlagSet) func() (client.VolumeUpdate, error) {
	size := f.String("size", "", "the most that it may hold, such as 20GiB")
	sharing := f.String("share", "", "what the namespace's other submitters may do: none, read or write")
	return func() (options client.VolumeUpdate, err error) {
		options.Share = *sharing
		if !slices.Contains([]string{"", "none", "read", "write"}, *sharing) {
			return options, cli.Usagef("--share is %.64q, want none, read or write", *sharing)
		}
		if *size == "" {
			return options, nil
		}
		if options.LimitBytes, err = units.ParseSize(*size); err != nil || options.LimitBytes <= 0 {
			return options, cli.Usagef("--size is %.64q, want a size such as 20GiB", *size)
		}
		return options, nil
	}
}

func volumeCreateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME", Short: "Create an empty volume", Args: cli.ExactArgs(1),
		Long: `Create an empty volume. By default it holds up to 10GiB, and only you and
operators may use it. It takes only the space of its files.`,
		Example: "  holdfast volume create models --size 20GiB --share read",
	}
	read := volumeOptionFlags(c.Flags())
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
		options, err := read()
		if err != nil {
			return nil, err
		}
		v, err := cl.CreateVolume(ctx, client.VolumeRequest{Name: args[0], LimitBytes: options.LimitBytes, Share: options.Share})
		return v, clispec.ByWorkspaceFlags(err)
	}, func(v *client.Volume) { a.Say("volume %s created", cli.Clean(v.Name)) })
	return c
}

func volumeUpdateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "update NAME", Short: "Change a volume's size or sharing", Args: cli.ExactArgs(1),
		Example: "  holdfast volume update models --size 30GiB",
	}
	read := volumeOptionFlags(c.Flags())
	dismiss := c.Flags().Bool("dismiss", false, "forget its rollback, and any files of that which cannot be recovered")
	include := c.Flags().StringArray("include", nil, "with --share, a `PATH` that may be shared although it holds credentials, such as .env (repeatable)")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
		update, err := read()
		if err != nil {
			return nil, err
		}
		update.Dismiss = *dismiss
		if update == (client.VolumeUpdate{}) {
			return nil, cli.Usagef("give --size, --share or --dismiss")
		}
		if len(*include) > 0 {
			update.Include = include
		}
		v, err := cl.UpdateVolume(ctx, args[0], update)
		return v, clispec.ByWorkspaceFlags(err)
	}, func(v *client.Volume) { a.Say("volume %s updated", cli.Clean(v.Name)) })
	return c
}

func volumeListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List volumes", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast volume list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.VolumeList, error) {
			return cl.Volumes(ctx)
		}, func(l *client.VolumeList) {
			rows := a.Table("NAME", "STATE", "SIZE", "LIMIT", "VERSION", "SHARE", "WRITER", "OWNER")
			for _, v := range l.Volumes {
				rows.Row(v.Name, v.State, units.FormatSize(v.SizeBytes), units.FormatSize(v.LimitBytes), fmt.Sprint(v.Version), v.Share, v.HeldBy, v.Owner)
				a.WarnIfAny(v.Notice)
			}
			rows.PrintThings(a.Out)
		}),
	}
}

func volumeGetCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Show a volume", Args: cli.ExactArgs(1),
		Example: "  holdfast volume get models",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Volume, error) {
			return cl.Volume(ctx, args[0])
		}, func(v *client.Volume) {
			a.Fields("Name", v.Name, "State", v.State, "Owner", v.Owner, "Share", v.Share, "Size", units.FormatSize(v.SizeBytes)+" of "+units.FormatSize(v.LimitBytes),
				"Created", cli.Stamp(&v.CreatedAt), "Version", fmt.Sprint(v.Version), "Published", cli.Stamp(v.UpdatedAt), "Published by", v.UpdatedBy,
				"Writer", v.HeldBy, "Working copy on", v.UnsavedOn, "Notice", v.Notice)
		}),
	}
}

func volumeDeleteCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a volume and all its files", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast volume delete models",
	}
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
		if strings.Contains(args[0], ":") {
			return nil, cli.Usagef("this deletes a whole volume: for a path in it, use 'holdfast volume remove-file'")
		}
		return map[string]string{"deleted": args[0]}, cl.DeleteVolume(ctx, args[0])
	}, func(m map[string]string) { a.Say("volume %s deleted", cli.Clean(m["deleted"])) })
	return c
}

func volumesOf(w *client.Workspace) string {
	var mounts []string
	for _, mount := range *cmp.Or(w.Volumes, &client.VolumeMounts{}) {
		mounts = append(mounts, mount.String())
	}
	return strings.Join(mounts, ", ")
}
