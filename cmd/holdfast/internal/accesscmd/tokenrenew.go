package accesscmd

import (
	"context"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func tokenRenewCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "renew TOKEN-ID --ttl DURATION", Short: "Let a token expire later", Args: cli.ExactArgs(1),
		Long: `Let an API token expire later, counted from now. It keeps its secret, its roles and
what it owns, so its program needs no change. A token that has expired works again.`,
		Example: "  holdfast token renew k7m2qx4t9a --ttl 90d",
	}
	ttl := c.Flags().Duration("ttl", 0, "how long it is valid from now on")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *ttl <= 0 {
			return cli.Usagef("say how long the token shall be valid, as in --ttl 90d")
		}
		return nil
	}
	renew := func(ctx context.Context, cl *client.Client, args []string) (*client.Token, error) {
		return cl.RenewToken(ctx, tokenID(args[0]), client.TokenRenewal{TTL: client.Duration(*ttl)})
	}
	c.RunE = cli.CallAndPrint(a, renew, func(t *client.Token) {
		a.Say("token %s is valid until %s UTC", t.ID, cli.Stamp(t.ExpiresAt))
		adviseOnSuspendedKey(a, *t)
	})
	return c
}
