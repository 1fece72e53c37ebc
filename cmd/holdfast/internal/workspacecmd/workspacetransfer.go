package workspacecmd

import (
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func workspaceTransferCmd(a *cli.App) *cobra.Command {
	var req client.WorkspaceTransfer
	c := &cobra.Command{
		Use: "transfer NAME... --to OWNER", Short: "Give workspaces and their saves to another owner", Args: cli.SomeIDs,
		Long: `Give workspaces and their named saves to another owner. This needs the admin role.

Each is stopped first, which ends its sessions, and its previews are revoked. The new
owner gets its files, environment and secrets, and on gVisor its processes. The policy
must allow them its grants, unless you drop those.`,
		Example: "  holdfast workspace transfer dev ci --to bob\n  holdfast workspace transfer dev --to token:3nt5vygg3c --drop-grants",
		RunE: func(c *cobra.Command, args []string) error {
			if req.Owner == "" {
				return cli.Usagef("name the new owner with --to: a user's name, user:NAME or token:ID")
			}
			if !strings.Contains(req.Owner, ":") {
				req.Owner = "user:" + req.Owner
			}
			return a.With(func(cl *client.Client) error {
				return a.Each(args, func(name string) error {
					w, err := cl.TransferWorkspace(c.Context(), name, req)
					if err != nil {
						return cli.AtFlag(err, "body.owner", "--to")
					}
					return sayTransferred(a, w)
				})
			})
		},
	}
	c.Flags().StringVar(&req.Owner, "to", "", "the new owner: a user's name, user:NAME or token:ID")
	c.Flags().BoolVar(&req.DropGrants, "drop-grants", false, "remove their mounts, hosts, credentials and secrets, and end their processes")
	return c
}

func sayTransferred(a *cli.App, w *client.Workspace) error {
	if a.JSON {
		return a.EmitLine(w)
	}
	if w.Unchanged {
		a.Say("workspace %s already belongs to %s; nothing was changed", cli.Clean(w.Name), cli.Clean(w.Owner))
		return nil
	}
	if w.Notice != "" {
		a.Note("%s: %s", cli.Clean(w.Name), cli.Clean(w.Notice))
	}
	a.Say("workspace %s now belongs to %s", cli.Clean(w.Name), cli.Clean(w.Owner))
	return nil
}
