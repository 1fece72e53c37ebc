package runner

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
)

// commonCommands are listed first in the help, instead of in their own groups.
var commonCommands = []string{"cluster", "deploy", "dev", "get", "job", "list", "logs", "run", "ui", "workspace"}

// namesElsewhere has what other tools call a command. It is suggested for those names.
var namesElsewhere = map[string][]string{
	"list": {"ps", "ls", "tasks", "status"}, "get": {"show", "describe", "inspect"}, "cancel": {"kill", "stop"},
}

// Root builds the command tree. If args begin with a command's name, it stops at
// that command: building the rest would take longer than most requests.
func (commands Commands) Root(a *cli.App, args ...string) *cobra.Command {
	root := &cobra.Command{
		Use:   "holdfast",
		Short: "Run untrusted work on machines that you own",
		Long: `holdfast runs untrusted work on machines that you own: every node runs this
binary, any node serves requests, and accepted tasks survive a node failure.

Try it on this machine:

  sudo holdfast dev --login         start a one-node cluster, in one terminal
  holdfast run -- echo hello        run a task on it, in another
  holdfast workspace create dev     start a sandbox that keeps its files`,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(c *cobra.Command, args []string) error {
			clispec.NoteNamesAfterQueries(a, c.Flags())
			return cmp.Or(refuseIgnoredNamespace(a, c), cli.NoEmptyFlags(c, args), cli.NoURLsAsPaths(c, args))
		},
		Args: cobra.ArbitraryArgs,
		RunE: runRoot,
	}
	root.Flags().Bool("version", false, "print the version")
	root.SetHelpTemplate(root.HelpTemplate() + "{{if not .HasParent}}\n" + cli.ConnectionHelp + "\n" + cli.ExitHelp + "\n{{end}}")
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Usagef("%w%s\nSee: %s --help", cli.PlainFlag(err), nearFlag(c, err.Error()), c.CommandPath())
	})
	f := root.PersistentFlags()
	f.StringSliceVar(&a.Conn.Addrs, "addr", nil, "nodes as host:port; several for failover (HOLDFAST_ADDR)")
	f.StringVar(&a.Conn.TokenFile, "token-file", "", "file with the API token (HOLDFAST_TOKEN_FILE, or HOLDFAST_TOKEN)")
	f.StringVar(&a.Conn.CAPin, "ca-pin", "", "pin of the cluster's CA, sha256:... (HOLDFAST_CA_PIN)")
	f.StringVar(&a.Conn.CACert, "ca-cert", "", "file with the cluster CA's certificate in PEM (HOLDFAST_CA_CERT)")
	f.BoolVar(&a.Conn.SystemRoots, "system-roots", false, "trust the system's CAs instead of the cluster's (HOLDFAST_SYSTEM_ROOTS)")
	f.StringVar(&a.Conn.Socket, "socket", "", "unix socket of a local node (HOLDFAST_SOCKET)")
	f.StringVar(&a.Conn.Namespace, "namespace", "", "namespace to act in (HOLDFAST_NAMESPACE)")
	f.StringVar(&a.ProfileName, "profile", "", "profile from the config file (HOLDFAST_PROFILE)")
	f.BoolVar(&a.JSON, "json", false, "print JSON: one document, or one per line for streams")
	f.BoolVarP(&a.Quiet, "quiet", "q", false, "print only results, warnings and errors")
	f.BoolVar(&a.NoColor, "no-color", false, "no colours (NO_COLOR)")
	_ = root.RegisterFlagCompletionFunc("profile", a.CompleteProfiles)
	root.AddGroup(
		&cobra.Group{ID: cli.CommonGroup, Title: "Common commands:"},
		&cobra.Group{ID: Work, Title: "Submit and follow work:"},
		&cobra.Group{ID: Node, Title: "Run a node:"},
		&cobra.Group{ID: Operate, Title: "Operate a cluster:"},
		&cobra.Group{ID: Self, Title: "Sign-in and setup:"},
	)
	for _, r := range commands {
		c := r.Build(a)
		c.GroupID = r.Group
		if slices.Contains(commonCommands, c.Name()) {
			c.GroupID = cli.CommonGroup
		}
		c.SuggestFor = append(c.SuggestFor, namesElsewhere[c.Name()]...)
		root.AddCommand(c)
		if len(args) > 0 && args[0] == c.Name() {
			break
		}
	}
	root.SetHelpCommandGroupID(Self)
	root.SetCompletionCommandGroupID(Self)
	cli.AcceptUnits(root)
	acceptYes(root)
	formatFlags(root, helpWidth(a))
	pointToManual(root)
	return root
}

// acceptYes lets a script give --yes to every deletion, without knowing which of them ask.
func acceptYes(c *cobra.Command) {
	if c.Name() == "delete" && c.Flags().Lookup("yes") == nil {
		c.Flags().BoolP("yes", "y", false, "has no effect, because this command does not ask")
	}
	for _, sub := range c.Commands() {
		acceptYes(sub)
	}
}

// runRoot makes --version the same as the command of that name.
func runRoot(root *cobra.Command, args []string) error {
	wanted, _ := root.Flags().GetBool("version") // Root defines it
	if wanted && len(args) == 0 {
		for _, c := range root.Commands() {
			if c.Name() == "version" {
				return c.RunE(c, nil)
			}
		}
	}
	return cli.Group(root, args)
}

// nearFlag suggests the flags that begin as an unknown one does, or else those
// that are one edit away.
func nearFlag(c *cobra.Command, text string) string {
	given, ok := strings.CutPrefix(text, "unknown flag: --")
	if !ok || len(given) < 3 {
		return ""
	}
	var near []string
	names := cobra.Command{SuggestionsMinimumDistance: 1} // cobra measures edit distance only between commands
	c.Flags().VisitAll(func(f *pflag.Flag) {
		names.AddCommand(&cobra.Command{Use: "--" + f.Name, RunE: cli.Group})
		if strings.HasPrefix(strings.ReplaceAll(f.Name, "-", ""), given[:3]) {
			near = append(near, "--"+f.Name)
		}
	})
	if len(near) == 0 {
		near = names.SuggestionsFor("--" + given)
	}
	if len(near) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(near, " or ") + "?"
}
