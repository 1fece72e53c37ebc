package workspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/clustercmd"
	"holdfast/internal/units"
)

func TemplateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "template", Short: "Name the environments that agents start from", Aliases: []string{"templates"},
		Long: `A template is an image or a named save, with limits and grants. Name it in
'holdfast workspace create --template', in MCP's workspace_create, or in E2B's
Sandbox.create. The policy judges its grants for each caller that uses it.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(templateCreateCmd(a), &cobra.Command{
		Use: "list", Short: "List templates", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast template list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.TemplateList, error) {
			return cl.Templates(ctx)
		}, func(l *client.TemplateList) {
			rows := a.Table("NAME", "IMAGE", "SAVE", "MEMORY", "HOSTS", "OWNER")
			for _, t := range l.Templates {
				memory := "default"
				if bytes := t.Spec.Resources.MemoryBytes; bytes > 0 {
					memory = units.FormatSize(bytes)
				}
				rows.Row(t.Name, t.Spec.Image, t.Save, memory, strings.Join(slices.Concat(t.Spec.AllowHosts, t.Spec.Services), ","), cmp.Or(t.Owner, "(built in)"))
			}
			rows.PrintThings(a.Out)
		}),
	}, &cobra.Command{
		Use: "delete NAME", Short: "Delete a template; its save and its workspaces remain", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast template delete python",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return map[string]string{"deleted": args[0]}, cl.DeleteTemplate(ctx, args[0])
		}, func(m map[string]string) { a.Say("template %s deleted", cli.Clean(m["deleted"])) }),
	})
	return c
}

func templateCreateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a template", Args: cli.ExactArgs(1),
		Long: `Create a template, with the limits and grants of 'holdfast workspace create'.

An image is tried in a sandbox first, and is writable unless you pass --writable=false.
With --from-save, everybody who may create workspaces in the namespace can read the
save's files. Name a template base or code-interpreter-v1 to change what
Sandbox.create() starts.`,
		Example: `  holdfast template create python --image python:3.13 --memory 2GiB --allow-host pypi.org --permit-hosts
  holdfast template create project --from-save prepared --on-loss fail-always`,
	}
	var flags clispec.Flags
	f := c.Flags()
	flags.Add(f)
	clispec.CompleteSpecWords(c)
	hideFlags(f, commandFlags...)
	hideFlags(f, "input", "follow-links", "secret") // a template takes files from a save, and only stored secrets
	save := f.String("from-save", "", "start with the files, image, limits and grants of this named save")
	public := f.Bool("public-ports", false, "let whoever knows an E2B sandbox's ID reach its ports")
	autoResume := f.Bool("auto-resume", false, "let a request to a port start its workspaces, whoever stopped them")
	onLoss := f.String("on-loss", "", onLossUsage)
	replace := f.Bool("replace", false, "take the place of a template of this name")
	permit := f.Bool("permit-hosts", false, "also let the namespace's submitters connect to its hosts, as 'policy permit-host' does; for admins")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Template, error) {
		if flags.Stdin || f.Changed("input") {
			return nil, cli.Usagef("a template takes its files from --image or --from-save, not from --input or --stdin")
		}
		spec, err := flags.Spec(f, nil, nil)
		if err != nil {
			return nil, err
		}
		spec.Writable = spec.Writable || spec.Image != "" && !f.Changed("writable")
		if spec.Image != "" {
			a.Note("trying the template, which may have to pull its image")
		}
		t, err := cl.CreateTemplate(ctx, client.TemplateRequest{Name: args[0], Spec: &spec, Save: *save, PublicPorts: *public, AutoResume: *autoResume, Replace: *replace, OnLoss: *onLoss})
		if err != nil {
			return nil, clispec.ByWorkspaceFlags(cli.AtFlag(err, "body.on_loss", "--on-loss"))
		}
		if *permit {
			if _, err := clustercmd.PermitHosts(ctx, a, cl, t.Spec.AllowHosts, false); err != nil {
				return nil, fmt.Errorf("template %s was created, but its hosts were not permitted: %w", t.Name, err)
			}
			t.HostsNotice = ""
		}
		a.WarnIfAny(t.Notice)
		a.WarnIfAny(t.HostsNotice)
		return t, nil
	}, func(t *client.Template) { a.Say("template %s created", cli.Clean(t.Name)) })
	return c
}
