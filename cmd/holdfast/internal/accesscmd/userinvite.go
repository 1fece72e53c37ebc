package accesscmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func userInviteCmd(a *cli.App) *cobra.Command {
	var req client.InvitationRequest
	var ttl time.Duration
	c := &cobra.Command{
		Use: "invite NAME", Short: "Print a link with which a new user sets their password and second factor", Args: cli.ExactArgs(1),
		Long: `Create a user and print a link that works once. They open it in a browser, or pass
it to 'holdfast login --invitation'. Inviting them again replaces the link, and disabling
or deleting them withdraws it.`,
		Example: "  holdfast user invite alice --role submitter\n  holdfast user invite bob --role none --group research --ttl 7d",
	}
	c.Flags().StringVar(&req.Role, "role", "", userRoleHelp)
	c.Flags().StringSliceVar(&req.Groups, "group", nil, "group for role bindings; repeatable")
	c.Flags().DurationVar(&ttl, "ttl", 0, "how long the link works (default 3d, at most 30d)")
	c.Flags().BoolVar(&req.OptionalMFA, "optional-mfa", false, "require a second factor only if the setting mfa.required_roles does")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Invitation, error) {
		if req.Name, req.TTL = args[0], client.Duration(ttl); req.Role == "" || ttl < 0 {
			return nil, cli.Usagef("--role is required (%s), and --ttl must not be negative", userRoleHelp)
		}
		i, err := cl.Invite(ctx, req)
		if err == nil && i.URL == "" { // on the local socket
			if nodes, err := cl.Nodes(ctx); err == nil && len(nodes.Nodes) > 0 {
				i.URL = "https://" + nodes.Nodes[0].Addr + "/ui/invitation#" + i.Token
			}
		}
		return i, err
	}, func(i *client.Invitation) {
		fmt.Fprintln(a.Out, cli.Clean(cmp.Or(i.URL, i.Token)))
		a.Note("send this link to %s privately; it works once, until %s UTC, in a browser or with 'holdfast login --invitation LINK'", cli.Clean(i.Username), cli.Stamp(&i.ExpiresAt))
	})
	return c
}
