package clustercmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

func ClusterSettingsCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "settings", Short: "View, change and roll back cluster settings", Args: cobra.ArbitraryArgs, RunE: cli.Group,
		Long: "View, change and roll back cluster settings. A change applies on every node\nwithout a restart. For this machine's own files, see 'holdfast config'.",
	}
	c.AddCommand(settingsListCmd(a), settingsGetCmd(a),
		settingsChangeCmd(a, &cobra.Command{
			Use: "set NAME VALUE", Short: "Set a setting to a YAML or JSON value", Args: cli.ExactArgs(2),
			Example: "  holdfast settings set events.retention_days 90\n  holdfast settings set alerts.rules '[{name: auth-failures, threshold: 50}]'",
		}, func(args []string, change *client.SettingsChange) error {
			var value any
			if err := textfile.Unmarshal("the value", []byte(args[1]), &value); err != nil {
				return err
			}
			change.Set = map[string]any{args[0]: value}
			return nil
		}),
		settingsChangeCmd(a, &cobra.Command{
			Use: "unset NAME", Short: "Reset a setting to its default", Args: cli.ExactArgs(1),
			Example: "  holdfast settings unset events.retention_days",
		}, func(args []string, change *client.SettingsChange) error {
			change.Unset = args
			return nil
		}),
		settingsChangeCmd(a, &cobra.Command{
			Use: "apply FILE", Short: "Set several settings from a file, all or none", Args: cli.ExactArgs(1),
			Long:    "Set every 'name: value' in a YAML or JSON file (- for standard input) as one\nversion. Other settings keep their values.",
			Example: "  holdfast settings apply alerts.yaml --comment 'page the new rota'",
		}, func(args []string, change *client.SettingsChange) error { return readSettingsFile(a, args, change) }))
	c.AddCommand(revisionCmds(a, client.VersionedSettings)...)
	return c
}

func readSettingsFile(a *cli.App, args []string, change *client.SettingsChange) (err error) {
	const limit = 1 << 20
	var text []byte
	if args[0] == "-" {
		text, err = textfile.Read("standard input", a.In, limit)
	} else {
		text, err = textfile.ReadFile(args[0], limit)
	}
	if err != nil {
		return err
	}
	if err = textfile.Unmarshal(args[0], text, &change.Set); err == nil && len(change.Set) == 0 {
		err = fmt.Errorf("%s sets nothing: want lines like 'events.retention_days: 90'", args[0])
	}
	return err
}

func settingsChangeCmd(a *cli.App, c *cobra.Command, read func([]string, *client.SettingsChange) error) *cobra.Command {
	var change client.SettingsChange
	c.Flags().StringVar(&change.Comment, "comment", "", "reason for the change, shown in the history")
	c.Flags().BoolVar(&change.AcceptDataLoss, "accept-data-loss", false, "change storage.s3 even if the new bucket lacks stored files")
	version := c.Flags().Uint64("if-version", 0, "refuse the change unless this is the current version")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Revision, error) {
		if err := read(args, &change); err != nil {
			return nil, cli.Usagef("%w", err)
		}
		for name, value := range change.Set {
			if value == nil {
				return nil, cli.Usagef("%s has no value: write \"\" or [] for an empty one, or use 'holdfast settings unset'", name)
			}
		}
		if c.Flags().Changed("if-version") {
			change.IfVersion = version
		}
		const providers = "login.providers" // their rules give roles
		r, err := cl.ChangeSettings(client.WithNotice(ctx, a.WarnIfAny), change)
		if err == nil && (change.Set[providers] != nil || slices.Contains(change.Unset, providers)) {
			a.NoteStranded(ctx, cl)
		}
		return r, err
	}, func(r *client.Revision) { a.Say("settings version %d is in force", r.Version) })
	return c
}

func settingsListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the settings with their values", Args: cli.ExactArgs(0), Example: "  holdfast settings list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SettingList, error) {
			return cl.Settings(ctx)
		}, func(list *client.SettingList) {
			t := a.Table("NAME", "VALUE", "ORIGIN", "DESCRIPTION")
			for _, s := range list.Settings {
				value, origin := strings.Trim(string(s.Value), `"`), "default"
				if len(value) > 27 {
					value = fmt.Sprintf("%.24s...", value)
				}
				if s.Overridden {
					origin = "set"
				}
				t.Row(s.Name, value, origin, s.Description)
			}
			t.PrintThings(a.Out)
		}),
	}
}

func settingsGetCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Print a setting's value as JSON", Args: cli.ExactArgs(1), Example: "  holdfast settings get alerts.sinks",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Setting, error) {
			list, err := cl.Settings(ctx)
			if err != nil {
				return nil, err
			}
			for _, s := range list.Settings {
				if s.Name == args[0] {
					return &s, nil
				}
			}
			return nil, cli.Exit(cli.ExitNotFound, fmt.Errorf("unknown setting %q: see 'holdfast settings list'", args[0]))
		}, func(s *client.Setting) {
			var text bytes.Buffer
			_ = json.Indent(&text, s.Value, "", "  ") // the client has parsed it
			fmt.Fprintln(a.Out, cli.Clean(text.String()))
		}),
	}
}
