package nodecmd

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func doctorNetworkCmd(a *cli.App) *cobra.Command {
	var last bool
	c := &cobra.Command{
		Use: "network", Short: "Check each node's connections to peers and outside services", Args: cli.ExactArgs(0),
		Long: `Have every node check its peers, the mail server, the alert sinks and the setting
network.services for reachability, round-trip time and certificate expiry.

The exit code is 5 if a node did not respond, and otherwise 1 if a check failed
or a certificate expires soon.`,
		Example: "  holdfast doctor network\n  holdfast doctor network --last --json",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error {
				report, err := cl.NetworkStatus(c.Context(), !last)
				if err != nil {
					return err
				}
				t, bad := a.Table("FROM", "KIND", "TARGET", "ADDRESS", "STATUS", "ROUND TRIP", "CERT EXPIRES", "ERROR"), 0
				for _, n := range report.Checks {
					roundTrip := ""
					if n.Error == "" {
						roundTrip = fmt.Sprintf("%.1f ms", 1000*n.RoundTrip)
					}
					t.Row(n.Node, n.Kind, n.Target, n.Address, n.Status, roundTrip, cli.Stamp(&n.CertExpires), n.Error)
					if n.Status != "ok" {
						bad++
					}
				}
				if len(report.Checks) == 0 {
					a.Note("the monitor has not finished a round yet; omit --last to check now")
				} else if bad > 0 {
					err = fmt.Errorf("%d of %d checks found a problem", bad, len(report.Checks))
				}
				return cmp.Or(a.Emit(report, func() { t.Print(a.Out) }), cli.MissingNodesError(report.Missing), err)
			})
		},
	}
	c.Flags().BoolVar(&last, "last", false, "show the monitor's latest results instead of checking now")
	return c
}
