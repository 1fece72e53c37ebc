package nodecmd

import (
	"context"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func SealCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "seal", Short: "Encrypt the keys in a node's data directory",
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(sealEnableCmd(a), sealDisableCmd(a), sealStatusCmd(a))
	return c
}

func sealStatusCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "Show which data directories are sealed", Args: cli.ExactArgs(0),
		Example: "  holdfast seal status\n  holdfast seal status --data /var/lib/holdfast",
	}
	data := c.Flags().String("data", "", "inspect this data directory instead of asking the cluster")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *data != "" {
			return localSealStatus(a, c, *data)
		}
		return cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SealStatus, error) {
			return cl.SealStatus(ctx)
		}, func(s *client.SealStatus) { printSeals(a, s) })(c, args)
	}
	return c
}

func printSeals(a *cli.App, s *client.SealStatus) {
	t := a.Table("ID", "NAME", "STATE", "METHOD")
	for _, n := range s.Nodes {
		t.Row(n.ID, n.Name, n.State, n.Method)
		if n.State == client.SealIncomplete {
			a.Note("node %s may still have plaintext keys: run 'holdfast seal enable' or 'disable' there again", cli.Clean(n.ID))
		}
	}
	t.PrintThings(a.Out)
}
