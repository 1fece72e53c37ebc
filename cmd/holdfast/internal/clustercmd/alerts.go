package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func AlertsCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "alerts", Short: "List alerts and test their delivery", Args: cobra.ArbitraryArgs, RunE: cli.Group,
		Long: "List alerts and test their delivery. The setting alerts.rules says which events\nraise an alert, and alerts.sinks where it goes: a webhook, e-mail or syslog.",
		Example: `  holdfast secret set system.webhook < signing-key
  holdfast settings set alerts.sinks '[{name: ops, type: webhook, url: "https://example.com/hook", secret: system.webhook}]'
  holdfast alerts test`,
	}
	c.AddCommand(alertsListCmd(a), alertsRulesCmd(a), alertsTestCmd(a))
	return c
}

func fetchAlerts(ctx context.Context, cl *client.Client, _ []string) (*client.AlertList, error) {
	return cl.Alerts(ctx)
}

func alertsListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List recent alerts, newest first", Args: cli.ExactArgs(0), Example: "  holdfast alerts list",
		RunE: cli.CallAndPrint(a, fetchAlerts, func(list *client.AlertList) {
			t := a.Table("ID", "TIME", "SEVERITY", "RULE", "GROUP", "EVENTS", "DELIVERY", "WHAT")
			for _, alert := range list.Alerts {
				var states []string
				for _, d := range alert.Deliveries {
					states = append(states, strings.TrimSuffix(d.Sink+" "+d.State+": "+d.Error, ": "))
				}
				t.Row(alert.ID, cli.Stamp(&alert.Time), alert.Severity, alert.Rule, alert.Group, fmt.Sprint(alert.Count), strings.Join(states, "; "),
					strings.TrimPrefix(alert.Text, alert.Rule+": "))
			}
			t.PrintThings(a.Out)
		}),
	}
}

func alertsRulesCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "rules", Short: "List the alert rules, including the built-in ones", Args: cli.ExactArgs(0), Example: "  holdfast alerts rules",
		RunE: cli.CallAndPrint(a, fetchAlerts, func(list *client.AlertList) {
			t := a.Table("NAME", "SEVERITY", "THRESHOLD", "WINDOW", "DEDUP", "GROUP BY", "TYPES")
			for _, r := range list.Rules {
				if r.Disabled {
					r.Severity = "disabled"
				}
				if r.EventSeverity != "" {
					r.Types = append(r.Types, "severity>="+r.EventSeverity)
				}
				t.Row(r.Name, r.Severity, fmt.Sprint(r.Threshold), r.Window.String(), r.Dedup.String(), r.GroupBy, strings.Join(r.Types, ","))
			}
			t.PrintThings(a.Out)
		}),
	}
}

func alertsTestCmd(a *cli.App) *cobra.Command {
	var sink string
	c := &cobra.Command{
		Use: "test", Short: "Send a test alert to the sinks", Args: cli.ExactArgs(0),
		Example: "  holdfast alerts test\n  holdfast alerts test --sink ops",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error {
				alert, err := cl.TestAlert(c.Context(), sink)
				if err != nil {
					return err
				}
				t := a.Table("SINK", "STATE", "ERROR")
				for _, d := range alert.Deliveries {
					if t.Row(d.Sink, d.State, d.Error); d.Error != "" {
						err = errors.New("the test alert did not reach every sink")
					}
				}
				return errors.Join(a.Emit(alert, func() { t.Print(a.Out) }), err)
			})
		},
	}
	c.Flags().StringVar(&sink, "sink", "", "send only to this sink")
	return c
}
