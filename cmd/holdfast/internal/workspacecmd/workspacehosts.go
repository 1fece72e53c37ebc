package workspacecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func workspaceHostsCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "hosts NAME", Short: "Show or change the hosts that a workspace can reach", Args: cli.ExactArgs(1),
		Long: `Show or change the hosts that a workspace can reach.

A change takes effect at once, without a restart, and closes the connections to
removed hosts. Restarts and forks keep it. Hosts are written as for --allow-host,
and the policy must permit those that you add.`,
		Example: `  holdfast workspace hosts dev
  holdfast workspace hosts dev --add pypi.org --add github.com:22
  holdfast workspace hosts dev --deny-address 192.0.2.0/24
  holdfast workspace hosts dev --clear`,
	}
	var change client.WorkspaceHostsChange
	c.Flags().StringSliceVar(&change.Add, "add", nil, "HOST[:PORT], *.DOMAIN or * to allow (repeatable)")
	c.Flags().StringSliceVar(&change.Remove, "remove", nil, "listed host to remove (repeatable)")
	c.Flags().BoolVar(&change.Clear, "clear", false, "remove all hosts but those of --add")
	denied := c.Flags().StringSlice("deny-address", nil, "replace the denied IP addresses and CIDR ranges; - for none (repeatable)")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.WorkspaceHosts, error) {
		for _, name := range []string{"add", "remove"} {
			if hosts, _ := c.Flags().GetStringSlice(name); c.Flags().Changed(name) && len(hosts) == 0 {
				return nil, cli.Usagef("--%s is empty: want HOST[:PORT]", name)
			}
		}
		switch {
		case slices.Equal(*denied, []string{"-"}):
			change.DenyAddresses = &[]string{}
		case len(*denied) > 0:
			change.DenyAddresses = denied
		case c.Flags().Changed("deny-address"):
			return nil, cli.Usagef("--deny-address is empty: want an IP address, a CIDR range, or - for none")
		}
		if !change.Clear && change.DenyAddresses == nil && len(change.Add)+len(change.Remove) == 0 {
			return cl.WorkspaceHosts(ctx, args[0])
		}
		return changeHosts(ctx, a, cl, args[0], change)
	}, func(hosts *client.WorkspaceHosts) {
		for _, host := range hosts.AllowHosts {
			fmt.Fprintln(a.Out, cli.Clean(host))
		}
		for _, host := range hosts.CredentialHosts {
			a.Note("a credential also opens %s", cli.Clean(host))
		}
		for _, addresses := range hosts.DenyAddresses {
			a.Note("%s is denied", cli.Clean(addresses))
		}
		if len(hosts.AllowHosts)+len(hosts.CredentialHosts) == 0 {
			a.Note("the workspace can reach no host; allow one with --add HOST")
		}
	})
	return c
}

// changeHosts warns of a host to remove that was not listed, which may be a typing error.
func changeHosts(ctx context.Context, a *cli.App, cl *client.Client, name string, change client.WorkspaceHostsChange) (*client.WorkspaceHosts, error) {
	before, unknown := cl.WorkspaceHosts(ctx, name) // a caller may be allowed only the change
	after, err := cl.ChangeWorkspaceHosts(ctx, name, change)
	if err != nil || unknown != nil {
		return after, err
	}
	unlisted := slices.DeleteFunc(slices.Clone(change.Remove), func(host string) bool { return slices.Contains(before.AllowHosts, host) })
	// The server also knows other spellings of a host.
	respelled := slices.DeleteFunc(before.AllowHosts, func(host string) bool {
		return slices.Contains(after.AllowHosts, host) || slices.Contains(change.Remove, host)
	})
	if len(respelled) < len(unlisted) {
		for _, host := range unlisted {
			a.Warn("--remove: %s was not among the workspace's hosts", cli.Clean(host))
		}
	}
	return after, nil
}
