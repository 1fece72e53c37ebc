package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
)

func init() { registerCommand("operate", (*app).eventsCmd) }

func (a *app) eventsCmd() *cobra.Command {
	var q client.EventQuery
	var since, until string
	var follow, probes bool
	c := &cobra.Command{
		Use: "events", Short: "Search the security events of all nodes", Args: exactArgs(0),
		Long: `Search the security events of all nodes: refusals, logins, key and policy
changes, secret use, sandbox limit kills, rejected peers and network problems.
Times are in UTC. If a node does not respond, it is named, the events of the
others are shown, and the exit code is 5.`,
		Example: "  holdfast events --summary --since 24h\n  holdfast events --type auth,access.denied --source 192.0.2.7\n  holdfast events --follow --severity warning --json",
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if follow && (q.Summary || until != "") {
				return usagef("--follow cannot be combined with --summary or --until")
			}
			if q.Limit < 1 || q.Limit > 1000 {
				return usagef("--limit must be between 1 and 1000")
			}
			if q.Since, err = moment(since); err != nil {
				return usagef("--since %w", err)
			}
			if q.Until, err = moment(until); err != nil {
				return usagef("--until %w", err)
			}
			q.HideProbes = !probes
			q.Namespace, _ = c.Flags().GetString("namespace") // a profile's namespace hides no events
			return a.with(func(cl *client.Client) error {
				if follow {
					return a.followEvents(c.Context(), cl, q)
				}
				list, err := cl.Events(c.Context(), q)
				if err != nil {
					return err
				}
				if err := a.emit(list, func() { a.printEvents(list) }); err != nil {
					return err
				}
				return missingNodesError(list.Missing)
			})
		},
	}
	f := c.Flags()
	f.StringSliceVar(&q.Types, "type", nil, "types such as auth.failed, or categories such as auth")
	f.StringVar(&q.Severity, "severity", "", "least severity: info, warning or critical")
	f.StringVar(&since, "since", "", "from this date, time or age, such as 2h")
	f.StringVar(&until, "until", "", "before this date, time or age")
	f.StringVar(&q.Node, "node", "", "recorded by the node with this name or ID")
	f.StringVar(&q.Principal, "principal", "", "caused by this principal")
	f.StringVar(&q.Source, "source", "", "from this network address")
	f.StringVar(&q.Target, "target", "", "with this text in the target")
	f.BoolVar(&probes, "probes", false, "include the events that 'holdfast security grade' caused")
	f.IntVar(&q.Limit, "limit", 100, "number of recent events to show, at most 1000")
	f.BoolVar(&q.Summary, "summary", false, "count the events by type")
	f.BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	return c
}

func missingNodesError(missing []client.MissingNode) error {
	if len(missing) == 0 {
		return nil
	}
	var lines strings.Builder
	for _, m := range missing {
		fmt.Fprintf(&lines, "\n  %s: %s", m.Node, m.Error)
	}
	return &exitError{exitUnavailable, fmt.Errorf("the result is incomplete, because these nodes did not respond:%s", &lines)}
}

func (a *app) printEvents(list *client.EventList) {
	for _, e := range list.Events {
		fmt.Fprintln(a.out, securityEventLine(e))
	}
	switch {
	case len(list.Summary) > 0:
		t := a.table("TYPE", "SEVERITY", "COUNT", "LAST")
		for _, s := range list.Summary {
			t.row(s.Type, s.Severity, strconv.Itoa(s.Count), stamp(&s.Last))
		}
		t.print(a.out)
	case len(list.Events) == 0:
		a.note("no matching events; 'holdfast events --summary' lists the recorded types")
	case list.More:
		a.note("for older events, add --until %s", list.Events[0].Time.Format(time.RFC3339Nano))
	}
}

// securityEventLine quotes values, so that a client's text cannot forge a field or a line.
func securityEventLine(e client.Event) string {
	line := fmt.Sprintf("%s  %-8s %-17s", stamp(&e.Time), e.Severity, e.Type)
	for _, field := range [][2]string{
		{"node", e.Node}, {"principal", e.Principal}, {"source", e.Source}, {"namespace", e.Namespace},
		{"action", e.Action}, {"target", e.Target}, {"outcome", e.Outcome}, {"detail", e.Detail},
	} {
		if quoted := strconv.Quote(field[1]); strings.ContainsAny(quoted, ` =\`) {
			field[1] = quoted
		}
		if field[1] != "" {
			line += " " + field[0] + "=" + field[1]
		}
	}
	if e.Probe {
		line += " probe=true"
	}
	return clean(line)
}

func (a *app) followEvents(ctx context.Context, cl *client.Client, q client.EventQuery) error {
	var missing []client.MissingNode
	return cl.FollowEvents(ctx, q, func(list *client.EventList) (err error) {
		for _, m := range list.Missing {
			if !slices.ContainsFunc(missing, func(known client.MissingNode) bool { return known.Node == m.Node }) {
				a.warn("node %s is not responding; its events will follow when it does", clean(m.Node))
			}
		}
		missing = list.Missing
		for _, e := range list.Events {
			if a.json {
				err = a.emitLine(e)
			} else {
				_, err = fmt.Fprintln(a.out, securityEventLine(e))
			}
			if err != nil {
				break
			}
		}
		return err
	})
}
