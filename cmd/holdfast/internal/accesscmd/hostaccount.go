package accesscmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// hostAccountFlags are those of 'user update' for a user's host account.
type hostAccountFlags struct {
	account string
	groups  []string
	remove  bool
}

func (h *hostAccountFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&h.account, "host-account", "", "let the user's tasks run as this account of the nodes: "+cli.HostAccountSyntax+"; a name alone is looked up on this machine")
	c.Flags().StringSliceVar(&h.groups, "host-group", nil, "with --host-account, a supplementary group as NAME:GID; repeatable; replaces all that were looked up (default those from GID 1000 up)")
	c.Flags().BoolVar(&h.remove, "no-host-account", false, "remove the user's host account")
	c.MarkFlagsMutuallyExclusive("host-account", "no-host-account")
}

func (h *hostAccountFlags) apply(c *cobra.Command, u *client.UserUpdate) (err error) {
	u.RemoveHostAccount = h.remove
	if !c.Flags().Changed("host-account") {
		if len(h.groups) > 0 {
			return cli.Usagef("--host-group needs --host-account, because it replaces the whole account")
		}
		return nil
	}
	if u.HostAccount, err = cli.ParseHostAccount(c.Context(), h.account); err != nil {
		return cli.Usagef("--host-account: %w", err)
	}
	if isSpelledOut := strings.Contains(h.account, ":"); isSpelledOut {
		u.HostAccount.AddedGroups = append(u.HostAccount.AddedGroups, u.HostAccount.GID)
	}
	if c.Flags().Changed("host-group") {
		u.HostAccount.Groups = nil
	}
	for _, text := range h.groups {
		g, err := cli.ParseHostGroup(text)
		if err != nil {
			return cli.Usagef("--host-group: %w", err)
		}
		if g.ID == u.HostAccount.GID {
			u.HostAccount.Group = g.Name
			continue
		}
		u.HostAccount.Groups = append(u.HostAccount.Groups, g)
		u.HostAccount.AddedGroups = append(u.HostAccount.AddedGroups, g.ID)
	}
	return nil
}

// warnOfSharedUID follows the binding of a user. Sharing an account is allowed, but is usually a mistake.
func warnOfSharedUID(ctx context.Context, a *cli.App, cl *client.Client, user string, uid uint32) {
	if !cli.May(ctx, cl, "list-users") {
		return
	}
	list, err := cl.Users(ctx)
	if err != nil {
		a.Warn("could not check whether others have UID %d: %s", uid, cli.Clean(err.Error()))
		return
	}
	var others []string
	for _, u := range list.Users {
		if u.Name != user && u.HostAccount != nil && u.HostAccount.UID == uid {
			others = append(others, u.Name)
		}
	}
	if len(others) > 0 {
		a.Warn("%s shares UID %d with %s, so their tasks can read and change each other's files", cli.Clean(user), uid, cli.Clean(strings.Join(others, ", ")))
	}
}
