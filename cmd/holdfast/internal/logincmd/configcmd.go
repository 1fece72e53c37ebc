package logincmd

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/nodecmd"
)

func ConfigCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "config", Short: "Manage client profiles and validate node configuration",
		Long: `Manage client profiles in ~/.config/holdfast/config.yaml (or under
$XDG_CONFIG_HOME), and check a node's configuration file.

` + cli.ConnectionHelp,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(configListCmd(a), configUseCmd(a), configSetCmd(a), configRemoveCmd(a), configShowCmd(a), nodecmd.ConfigValidateCmd(a), nodecmd.DevProfileCmd(a))
	return c
}

func configListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the profiles", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast config list",
		RunE: func(*cobra.Command, []string) error {
			p, err := a.LoadProfiles()
			if err != nil {
				return err
			}
			return a.Emit(p, func() {
				t := a.Table("PROFILE", "CURRENT", "ADDRESSES", "TOKEN", "CA")
				for _, name := range slices.Sorted(maps.Keys(p.Profiles)) {
					current := "no"
					if name == p.Current {
						current = "yes"
					}
					c := p.Profiles[name]
					t.Row(name, current, where(c), tokenFrom(c), anchor(c))
				}
				t.PrintThings(a.Out)
			})
		},
	}
}

func where(c cli.Connection) string {
	if c.Socket != "" {
		return c.Socket
	}
	return strings.Join(c.Addrs, ",")
}

// tokenFrom says where the token is, never what it is.
func tokenFrom(c cli.Connection) string {
	switch {
	case c.TokenFile != "":
		return c.TokenFile
	case c.Token != "":
		return "set"
	}
	return ""
}

func anchor(c cli.Connection) string {
	if c.CAPin != "" {
		return c.CAPin
	}
	if c.SystemRoots {
		return "system roots"
	}
	return c.CACert
}

func configUseCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "use PROFILE", Short: "Select the current profile", Args: cli.ExactArgs(1),
		Example:           "  holdfast config use prod",
		ValidArgsFunction: a.CompleteProfiles,
		RunE: func(_ *cobra.Command, args []string) error {
			return editProfiles(a, "profile "+args[0]+" is the current one", func(p *cli.Profiles) error {
				if _, ok := p.Profiles[args[0]]; !ok {
					return cli.Usagef("there is no profile %q; holdfast config list prints them", args[0])
				}
				p.Current = args[0]
				return nil
			})
		},
	}
}

// editProfiles says what it has done.
func editProfiles(a *cli.App, done string, edit func(*cli.Profiles) error) error {
	p, err := a.LoadProfiles()
	if err != nil {
		return err
	}
	if err := edit(p); err != nil {
		return err
	}
	if err := a.SaveProfiles(p); err != nil {
		return err
	}
	return a.Emit(p, func() { a.Say("%s, in %s", done, a.ProfilesPath()) })
}

func configSetCmd(a *cli.App) *cobra.Command {
	var tokenStdin bool
	c := &cobra.Command{
		Use: "set PROFILE", Short: "Create or update a profile from the connection flags", Args: cli.ExactArgs(1),
		Long: `Create or update a profile from --addr, --socket, --token-file, --ca-pin and
--ca-cert. The first profile becomes the current one. To store a token in the
profile, use --token-stdin; other users could read it from the command line.`,
		Example: `  holdfast config set prod --addr a:7700,b:7700 --ca-pin sha256:... --token-file ~/.prod-token
  holdfast config set test --addr t:7700 --ca-cert ca.crt --token-stdin < token`,
		RunE: func(_ *cobra.Command, args []string) error {
			for _, s := range a.Conn.Addrs {
				if _, err := client.ParseAddr(s); err != nil {
					return err
				}
			}
			if tokenStdin {
				var err error
				if a.Conn.Token, err = cli.ReadLine(a.In); err != nil {
					return err
				}
			}
			if a.Conn.CAPin != "" {
				if _, err := client.TLSConfig(a.Conn.CAPin, nil); err != nil {
					return err
				}
			}
			// The profile is used in other folders than this one.
			for _, path := range []*string{&a.Conn.Socket, &a.Conn.TokenFile, &a.Conn.CACert} {
				if *path == "" {
					continue
				}
				abs, err := filepath.Abs(*path)
				if err != nil {
					return err
				}
				*path = abs
			}
			return editProfiles(a, "profile "+args[0]+" is set", func(p *cli.Profiles) error {
				c := a.Conn.Over(p.Profiles[args[0]])
				if !c.Names() {
					return cli.Usagef("a profile needs --addr or --socket")
				}
				p.Profiles[args[0]] = c
				if p.Current == "" {
					p.Current = args[0]
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&tokenStdin, "token-stdin", false, "read the token from standard input and keep it in the profile")
	return c
}

func configRemoveCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "remove PROFILE", Short: "Forget a profile", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example:           "  holdfast config remove test",
		ValidArgsFunction: a.CompleteProfiles,
		RunE: func(_ *cobra.Command, args []string) error {
			return editProfiles(a, "profile "+args[0]+" is removed", func(p *cli.Profiles) error {
				if _, ok := p.Profiles[args[0]]; !ok {
					return cli.Usagef("there is no profile %q; holdfast config list prints them", args[0])
				}
				delete(p.Profiles, args[0])
				if p.Current == args[0] {
					p.Current = ""
				}
				return nil
			})
		},
	}
}

func configShowCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show the effective connection settings and their source", Args: cli.ExactArgs(0),
		Example: "  holdfast config show --profile prod",
		RunE: func(*cobra.Command, []string) error {
			r, err := a.Resolve()
			if err != nil {
				return err
			}
			v := struct {
				cli.Connection
				Source   string `json:"source"`
				HasToken bool   `json:"has_token"`
			}{r.Connection, r.Source, r.Token != "" || r.TokenFile != ""}
			return a.Emit(v, func() {
				a.Fields("Source", r.Source, "Addresses", strings.Join(r.Addrs, ", "), "Socket", r.Socket, "Token", tokenFrom(r.Connection), "CA", anchor(r.Connection), "Namespace", r.Namespace)
			})
		},
	}
}
