package accesscmd

import (
	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func tokenConfirmCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "confirm TOKEN-ID...", Short: "Make your personal tokens work again after a reset of your password", Args: cli.SomeIDs,
		Long: `When an admin resets your password, your personal tokens are suspended. Sign in,
look at 'holdfast token list --personal', and confirm those that only you have.
Revoke the others: somebody who knew your password may have created them.`,
		Example: "  holdfast token confirm k7m2qx4t9a",
		RunE: func(c *cobra.Command, args []string) error {
			return a.With(func(cl *client.Client) error {
				return a.Each(args, func(given string) error {
					id := tokenID(given)
					if err := cl.ConfirmPersonalToken(c.Context(), id); err != nil {
						return err
					}
					a.Say("%s  confirmed", id)
					if a.JSON {
						return a.EmitLine(map[string]string{"confirmed": id})
					}
					return nil
				})
			})
		},
	}
}
