package secretcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/internal/textfile"
)

func SecretCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "secret", Short: "Store secrets for tasks", Aliases: []string{"secrets"}, Args: cobra.ArbitraryArgs, RunE: cli.Group,
		Long: `Store encrypted, versioned secrets. The cluster never returns a value: give it to
a task with 'holdfast run --use-secret NAME' or '--secret-env VAR=NAME'.`,
	}
	c.AddCommand(secretSetCmd(a), secretImportCmd(a), secretListCmd(a), secretHistoryCmd(a), secretRollbackCmd(a), secretDeleteCmd(a))
	c.AddCommand(&cobra.Command{ // or the suggestion for "get" would be "set"
		Use: "get", Aliases: []string{"show"}, Hidden: true, RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("a secret's value is never returned: use it with 'holdfast run --use-secret NAME', or see 'holdfast secret history NAME'")
		},
	})
	return c
}

func secretSetCmd(a *cli.App) *cobra.Command {
	var raw, role bool
	var r replacement
	var bind func([]byte) (client.SecretValue, error)
	c := &cobra.Command{
		Use: "set NAME", Short: "Set a secret from standard input", ValidArgsFunction: completeSecrets(a),
		Long: `Set a secret from standard input, or from a hidden prompt on a terminal. A single
line of text loses its line ending; anything else is stored exactly. At most 16 KiB.
A new version keeps the --host, --fallback and --daily-limit of the last one.`,
		Example: "  holdfast secret set API_KEY\n  holdfast secret set deploy.pem < deploy.pem\n  holdfast secret set MODEL_KEY --host api.example.com --daily-limit 5000\n" +
			"  holdfast secret set s3.lab --s3-endpoint https://s3.eu-west-1.amazonaws.com --instance-role",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 || len(args) == 1 && strings.Contains(args[0], "=") {
				return cli.Usagef("give only the name, and the value on standard input: other users can see a command line")
			}
			return cli.ExactArgs(1)(c, args)
		},
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecretInfo, error) {
			value := []byte(client.InstanceRoleValue)
			if !role {
				var err error
				if value, err = readSecretValue(a, raw); err != nil {
					return nil, err
				}
			}
			secret, err := bind(value)
			if err != nil {
				return nil, err
			}
			if role && secret.S3Endpoint == "" {
				return nil, cli.Usagef("--instance-role needs --s3-endpoint")
			}
			return r.record(cl.SetSecret(ctx, args[0], secret))
		}, func(s *client.SecretInfo) { showSecretVersion(a, s) }),
	}
	r.reportWork(a, c)
	bind = clispec.HostBindingFlags(c.Flags())
	c.Flags().BoolVar(&role, "instance-role", false, "with --s3-endpoint: use the servers' own role instead of a key (admins only)")
	c.Flags().BoolVar(&raw, "raw", false, "keep the line ending of a single line")
	return c
}

const (
	terminalLineBytes = 4095                   // where a Linux terminal silently truncates a line
	pasteGap          = 100 * time.Millisecond // silence that ends a paste
)

func promptSecretValue(a *cli.App, in *cli.Input) ([]byte, error) {
	fmt.Fprint(a.Err, "Value (one line, hidden): ")
	defer fmt.Fprintln(a.Err)
	line, err := in.Hidden()
	switch {
	case err != nil:
		return nil, err
	case discardPaste(in):
		return nil, cli.Usagef("the value has several lines, so nothing was stored: use 'holdfast secret set NAME < FILE'")
	case len(line) >= terminalLineBytes:
		return nil, cli.Usagef("the terminal may have cut the value short: pipe it in instead")
	case line == "":
		return nil, cli.Usagef("the value is empty, so nothing was stored")
	}
	return []byte(line), nil
}

// discardPaste consumes what follows a pasted line on a terminal, which the shell
// would otherwise run and keep in its history. It reports whether there was text.
func discardPaste(in *cli.Input) (found bool) {
	fd := int(in.From.(*os.File).Fd())
	state, err := term.MakeRaw(fd) // so that an unfinished last line can be read
	if err != nil {
		return false
	}
	defer func() { _ = term.Restore(fd, state) }()
	for buf := make([]byte, cli.MaxRead); err == nil; {
		ctx, cancel := context.WithTimeout(in.Ctx, pasteGap)
		var n int
		n, err = (&cli.Input{Ctx: ctx, From: in.From}).Read(buf)
		cancel()
		found = found || bytes.ContainsFunc(buf[:n], func(r rune) bool { return r > ' ' })
	}
	return found
}

func readSecretValue(a *cli.App, raw bool) ([]byte, error) {
	if in, ok := a.In.(*cli.Input); ok && a.InTTY {
		return promptSecretValue(a, in)
	}
	value, err := io.ReadAll(io.LimitReader(a.In, int64(clispec.MaxSecretFile+len("\r\n")+1)))
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	if line, ended := bytes.CutSuffix(value, []byte("\n")); ended && !raw {
		if line = bytes.TrimSuffix(line, []byte("\r")); utf8.Valid(line) && !bytes.ContainsFunc(line, unicode.IsControl) {
			value = line
		}
	}
	switch {
	case len(value) == 0:
		return nil, cli.Usagef("standard input is empty: pipe the secret's value in")
	case len(value) > clispec.MaxSecretFile:
		return nil, cli.Usagef("the value is larger than %d KiB, the limit for a secret", clispec.MaxSecretFile>>10)
	}
	return value, nil
}

func showSecretVersion(a *cli.App, s *client.SecretInfo) {
	a.Say("secret %s/%s is at version %d", s.Namespace, s.Name, s.Version)
	if s.Host != "" {
		a.Say("it is bound to %s", clispec.DescribeHostBinding(s))
	}
}

func secretImportCmd(a *cli.App) *cobra.Command {
	var r replacement
	c := &cobra.Command{
		Use: "import FILE", Short: "Set secrets from a .env file", Args: cli.ExactArgs(1),
		Long: `Set one secret per variable of a .env file (- for standard input), all or none.
Empty variables are skipped, as are HOLDFAST_ variables, which configure this CLI.`,
		Example: "  holdfast secret import providers.env",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecretList, error) {
			secrets, err := readEnvSecrets(a, args[0])
			if err != nil {
				return nil, cli.Usagef("%w", err)
			}
			return r.recordAll(cl.ImportSecrets(ctx, secrets))
		}, func(list *client.SecretList) {
			for _, s := range list.Secrets {
				showSecretVersion(a, &s)
			}
		}),
	}
	r.reportWork(a, c)
	return c
}

func readEnvSecrets(a *cli.App, file string) (secrets []client.Secret, err error) {
	var text []byte
	if file == "-" {
		file = "standard input"
		text, err = textfile.Read(file, a.In, textfile.MaxSize)
	} else {
		text, err = textfile.ReadFile(file, textfile.MaxSize)
	}
	if err != nil {
		return nil, err
	}
	vars, err := textfile.ParseEnv(file, text, "")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		switch {
		case vars[name] == "":
			a.Note("skipped %s: it is empty", name)
		case strings.HasPrefix(name, "HOLDFAST_"):
			a.Note("skipped %s: it configures this CLI", name)
		default:
			secrets = append(secrets, client.Secret{Name: name, Value: vars[name]})
		}
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%s has nothing to import: want lines like NAME=value, with the value filled in", file)
	}
	return secrets, nil
}

func secretListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List secrets with their age and use", Aliases: []string{"ls"}, Args: cli.ExactArgs(0),
		Example: "  holdfast secret list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SecretList, error) {
			return cl.Secrets(ctx)
		}, func(list *client.SecretList) {
			t := a.Table("NAME", "VERSION", "AGE", "USES", "LAST USED", "HOST")
			for _, s := range list.Secrets {
				age := fmt.Sprintf("%dd", time.Duration(s.Age)/(24*time.Hour))
				if s.Overdue {
					age += " (overdue)"
				}
				t.Row(s.Name, fmt.Sprint(s.Version), age, fmt.Sprint(s.Uses), cli.Stamp(s.LastUsedAt), clispec.DescribeHostBinding(&s))
			}
			t.PrintThings(a.Out)
		}),
	}
}

func secretHistoryCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "history NAME", Short: "List a secret's last ten versions", Args: cli.ExactArgs(1), ValidArgsFunction: completeSecrets(a),
		Example: "  holdfast secret history API_KEY",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecretHistory, error) {
			return cl.SecretHistory(ctx, args[0])
		}, func(history *client.SecretHistory) {
			t := a.Table("VERSION", "CREATED", "BY", "CHANGE")
			for _, v := range history.Versions {
				change := "set"
				if v.RestoredFrom != 0 {
					change = fmt.Sprint("rollback to ", v.RestoredFrom)
				}
				t.Row(fmt.Sprint(v.Version), cli.Stamp(&v.CreatedAt), v.CreatedBy, change)
			}
			t.PrintThings(a.Out)
			noteWork(a, history.Work)
		}),
	}
}

func secretRollbackCmd(a *cli.App) *cobra.Command {
	var version uint64
	var r replacement
	c := &cobra.Command{
		Use: "rollback NAME [VERSION]", Short: "Restore an earlier value, by default the previous one", ValidArgsFunction: completeSecrets(a),
		Example: "  holdfast secret rollback API_KEY\n  holdfast secret rollback API_KEY 3",
		Args: func(c *cobra.Command, args []string) (err error) {
			if len(args) == 2 {
				if version, err = strconv.ParseUint(args[1], 10, 32); err != nil || version == 0 {
					return cli.Usagef("invalid version %q: want a number from 'holdfast secret history'", args[1])
				}
				args = args[:1]
			}
			return cli.ExactArgs(1)(c, args)
		},
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.SecretInfo, error) {
			return r.record(cl.RollbackSecret(ctx, args[0], uint32(version)))
		}, func(s *client.SecretInfo) { showSecretVersion(a, s) }),
	}
	r.reportWork(a, c)
	return c
}

func secretDeleteCmd(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a secret and its history", Aliases: []string{"rm"}, Args: cli.ExactArgs(1), ValidArgsFunction: completeSecrets(a),
		Example: "  holdfast secret delete --yes API_KEY",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			err := a.Confirm(yes, func() (string, error) {
				cluster, err := a.ThisCluster()
				return fmt.Sprintf("Delete secret %s and all its versions from %s?", args[0], cluster), err
			})
			if err != nil {
				return nil, err
			}
			return map[string]string{"deleted": args[0]}, cl.DeleteSecret(ctx, args[0])
		}, func(result map[string]string) { a.Say("secret %s deleted", result["deleted"]) }),
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

func completeSecrets(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.Complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
			list, err := cl.Secrets(ctx)
			if err != nil {
				return nil, err
			}
			names := map[string]string{}
			for _, s := range list.Secrets {
				names[s.Name] = fmt.Sprint("version ", s.Version)
			}
			return names, nil
		})
	}
}
