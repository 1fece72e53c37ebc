package main

import (
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
)

func (a *app) workspaceTransferCmd() *cobra.Command {
	var req client.WorkspaceTransfer
	c := &cobra.Command{
		Use: "transfer NAME... --to OWNER", Short: "Give workspaces and their saves to another owner", Args: someIDs,
		Long: `Give workspaces and their named saves to another owner. This needs the admin role.

Each is stopped first, which ends its sessions, and its previews are revoked. The new
owner gets its files, environment and secrets, and on gVisor its processes. The policy
must allow them its grants, unless you drop those.`,
		Example: "  holdfast workspace transfer dev ci --to bob\n  holdfast workspace transfer dev --to token:3nt5vygg3c --drop-grants",
		RunE: func(c *cobra.Command, args []string) error {
			if req.Owner == "" {
				return usagef("name the new owner with --to: a user's name, user:NAME or token:ID")
			}
			if !strings.Contains(req.Owner, ":") {
				req.Owner = "user:" + req.Owner
			}
			return a.with(func(cl *client.Client) error {
				return a.each(args, func(name string) error {
					w, err := cl.TransferWorkspace(c.Context(), name, req)
					if err != nil {
						return atFlag(err, "body.owner", "--to")
					}
					return a.sayTransferred(w)
				})
			})
		},
	}
	c.Flags().StringVar(&req.Owner, "to", "", "the new owner: a user's name, user:NAME or token:ID")
	c.Flags().BoolVar(&req.DropGrants, "drop-grants", false, "remove their mounts, hosts, credentials and secrets, and end their processes")
	return c
}

func (a *app) sayTransferred(w *client.Workspace) error {
	if a.json {
		return a.emitLine(w)
	}
	if w.Unchanged {
		a.say("workspace %s already belongs to %s; nothing was changed", clean(w.Name), clean(w.Owner))
		return nil
	}
	if w.Notice != "" {
		a.note("%s: %s", clean(w.Name), clean(w.Notice))
	}
	a.say("workspace %s now belongs to %s", clean(w.Name), clean(w.Owner))
	return nil
}
