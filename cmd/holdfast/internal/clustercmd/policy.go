package clustercmd

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

func PolicyCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "policy", Short: "Manage the grant policy",
		Long: `Control who may grant tasks host paths, network access, images, environment
variables, secrets and scratch directories. Rules are written in Cedar. The
default is to deny, and forbid overrides permit.

  permit (principal in Role::"submitter", action == Action::"read",
          resource in Path::"/srv/data");

A principal is in its Role, in all lower roles, and in the Token with its
token's name. A denial suggests the missing rule. Each node also limits paths to
its own sandbox.paths.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(policyShowCmd(a), policySetCmd(a), policyPermitHostCmd(a))
	c.AddCommand(revisionCmds(a, client.VersionedPolicy)...)
	return c
}

func policyShowCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Print the policy rules", Args: cli.ExactArgs(0),
		Long:    "Print the custom rules in the form that 'policy set' accepts, after a comment with\ntheir digest. The built-in rules go to standard error, or into the same document\nwith --json.",
		Example: "  holdfast policy show > rules.cedar",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error {
				p, err := cl.Policy(c.Context())
				if err != nil {
					return err
				}
				return a.Emit(p, func() {
					if !a.Quiet {
						fmt.Fprintf(a.Err, "// Built in, and always there:\n%s\n", cli.Clean(p.BuiltIn))
					}
					if p.Warning != "" {
						a.Warn("%s", cli.Clean(p.Warning))
					}
					if text := strings.TrimRight(p.Editable(), "\n"); text != "" {
						if a.OutTTY {
							text = cli.Clean(text)
						}
						fmt.Fprintln(a.Out, text)
					}
				})
			})
		},
	}
}

// maxPolicy is the API's bound, with some space for the digest.
const maxPolicy = 65 << 10

func policySetCmd(a *cli.App) *cobra.Command {
	var replace bool
	c := &cobra.Command{
		Use: "set FILE", Short: "Replace the custom policy rules", Args: cli.ExactArgs(1),
		Long: `Replace the custom rules with those in a file, or standard input for "-". Start
from the output of 'policy show', which has a digest. A file is refused if it
would undo a change since its digest, or has none and would end a forbid.

Rules with unknown names are rejected. Work already submitted is affected only
by a rule that forbids a secret, a mount, or reading a prefix.`,
		Example: "  holdfast policy show > rules.cedar  # then edit it\n  holdfast policy set rules.cedar",
		RunE: func(c *cobra.Command, args []string) error {
			text, err := readRules(a, args[0])
			if err != nil {
				return err
			}
			return a.With(func(cl *client.Client) error {
				set := cl.SetPolicy
				if replace {
					set = cl.ReplacePolicy
				}
				p, err := set(client.WithNotice(c.Context(), a.WarnIfAny), text)
				if err != nil {
					return locateInRules(err, args[0])
				}
				if p.Warning != "" {
					a.Warn("%s", cli.Clean(p.Warning))
				}
				a.NoteStranded(c.Context(), cl)
				return a.Emit(p, func() { a.Say("the policy holds from log index %d on", p.Index) })
			})
		},
	}
	c.Flags().BoolVar(&replace, "replace", false, "replace all rules whatever they are now, as for a file that is kept in git")
	return c
}

// locateInRules makes the server's errors about Cedar rules name their file.
func locateInRules(err error, file string) error {
	if file == "-" {
		file = "standard input"
	}
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i, e := range p.Errors {
			p.Errors[i].Location = file
			p.Errors[i].Message = strings.NewReplacer("read the rules: parser error: ", "", "<input>:", "line ").Replace(e.Message)
		}
	}
	return err
}

func readRules(a *cli.App, file string) (string, error) {
	in := a.In
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("read the rules: %w", err)
		}
		defer f.Close()
		in = f
	}
	b, err := textfile.Read(file, in, maxPolicy)
	if err != nil {
		return "", fmt.Errorf("read the rules: %w", cli.FileError(err))
	}
	return string(b), nil
}
