//go:build linux && !clientonly

package nodecmd

import (
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// devPaths is the default of sandbox.paths in dev. Whoever runs it has the machine, and the only token.
var devPaths = []string{"/:rw"}

// devAccount returns the host account of those who use dev's socket, or nil. By default it is
// that of whoever ran sudo, unless the configuration limits the node's paths or IDs.
func devAccount(a *cli.App, c *cobra.Command, cfg node.SandboxConfig, given string) (*client.HostAccount, error) {
	if given != "" {
		account, err := cli.ParseHostAccount(c.Context(), given)
		if err != nil {
			return nil, cli.Usagef("--host-account: %w", err)
		}
		return account, nil
	}
	name, _ := a.Env("SUDO_USER")
	if name == "" || !slices.Equal(cfg.Paths, devPaths) || cfg.UIDCount != 0 {
		return nil, nil
	}
	cfg.LocalAccount, _ = cli.ParseHostAccount(c.Context(), name)
	if cfg.ValidateAccounts() != nil { // such as root's: dev must still start
		return nil, nil
	}
	return cfg.LocalAccount, nil
}
