//go:build linux && !clientonly

package nodecmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// auditFilter picks records. Texts match a part of the field.
type auditFilter struct {
	principal, source, action, target, outcome string
	since, until                               time.Time
}

func (f *auditFilter) takes(r *node.AuditRecord) bool {
	byToken := r.Token != "" && strings.Contains("token:"+r.Token, f.principal)
	return (byToken || strings.Contains(r.Principal, f.principal)) && strings.Contains(r.Source, f.source) &&
		strings.Contains(r.Action, f.action) && strings.Contains(r.Target, f.target) && strings.Contains(r.Outcome, f.outcome) &&
		!r.Time.Before(f.since) && (f.until.IsZero() || r.Time.Before(f.until))
}

func auditShowCmd(a *cli.App) *cobra.Command {
	var f auditFlags
	var filter auditFilter
	var since, until string
	var limit int
	c := &cobra.Command{
		Use: "show [PATH]", Short: "Print verified audit records", Args: auditArgs,
		Long: `Print audit records, oldest first, omitting any that fail verification. PATH is
a copy of the log (a directory or one file). --json prints one record per line.

Text filters match substrings. A time is a date, an RFC 3339 timestamp or an age
such as 2h. Exit codes are the same as for 'holdfast audit verify'.`,
		Example: `  holdfast audit show --since 24h --action token
  holdfast audit show --principal token:abcdefghij --json | jq -r .target
  holdfast audit show --outcome forbidden --limit 20`,
		RunE: func(c *cobra.Command, args []string) error {
			var err error
			if filter.since, err = cli.Moment(since); err != nil {
				return cli.Usagef("--since: %w", err)
			}
			if filter.until, err = cli.Moment(until); err != nil {
				return cli.Usagef("--until: %w", err)
			}
			if limit < 0 {
				return cli.Usagef("--limit must not be negative")
			}
			path, key, err := auditLog(a, c, &f, args)
			if err != nil {
				return err
			}
			return auditShow(a, path, key, &filter, limit)
		},
	}
	f.add(c.Flags())
	fl := c.Flags()
	fl.StringVar(&filter.principal, "principal", "", "filter by principal, such as token:abcdefghij")
	fl.StringVar(&filter.source, "source", "", "filter by source address")
	fl.StringVar(&filter.action, "action", "", "filter by action, such as submit-task")
	fl.StringVar(&filter.target, "target", "", "on what")
	fl.StringVar(&filter.outcome, "outcome", "", "filter by outcome: ok, unknown or a problem code")
	fl.StringVar(&since, "since", "", "show records at or after this time")
	fl.StringVar(&until, "until", "", "show records before this time")
	fl.IntVar(&limit, "limit", 0, "show only the last N records (default all)")
	return c
}

// auditShow prints what the filter takes; with a limit the last ones are kept
// until the end is known.
func auditShow(a *cli.App, path string, key node.AuditKey, filter *auditFilter, limit int) error {
	var kept []node.AuditRecord
	r, err := node.CheckAudit(path, key, nil, func(r *node.AuditRecord) error {
		switch {
		case !filter.takes(r):
		case limit == 0:
			return auditLine(a, r)
		case len(kept) < limit:
			kept = append(kept, *r)
		default:
			kept = append(kept[1:], *r)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i := range kept {
		if err := auditLine(a, &kept[i]); err != nil {
			return err
		}
	}
	return newAuditVerdict(path, key.Node, r).err()
}

func auditLine(a *cli.App, r *node.AuditRecord) error {
	if a.JSON {
		return a.EmitLine(r)
	}
	who := r.Principal
	if who == "" {
		who = "-"
	}
	line := fmt.Sprintf("%d  %s  %s  %s  %s", r.Seq, cli.Stamp(&r.Time), who, r.Action, r.Outcome)
	for _, s := range []string{r.Target, r.Source} {
		if s != "" {
			line += "  " + s
		}
	}
	if r.Token != "" {
		line += "  with token:" + r.Token
	}
	_, err := fmt.Fprintln(a.Out, strings.ReplaceAll(cli.Clean(line), "\n", " "))
	return err
}
