package clustercmd

import (
	"fmt"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

const statusHelp = `Show what is wrong with the cluster and what to do about it, then its leader,
task counts, stored files and members. This works without a leader.

Exit codes with --check:
  0    there are no problems
  10   there are warnings only
  11   there is a critical problem
Any other code means that the status could not be read.`

var severityColour = map[string]string{client.SeverityCritical: cli.Red, client.SeverityWarning: cli.Yellow}

// showProblems begins a status.
func showProblems(a *cli.App, s *client.ClusterStatus) {
	switch n := len(s.Problems); n {
	case 0:
		fmt.Fprint(a.Out, "No problems.\n\n")
	case 1:
		fmt.Fprint(a.Out, "1 problem:\n\n")
	default:
		fmt.Fprintf(a.Out, "%d problems:\n\n", n)
	}
	for _, p := range s.Problems {
		severity := fmt.Sprintf("%-8s", strings.ToUpper(cli.OneLine(p.Severity)))
		fmt.Fprintf(a.Out, "%s  %s\n", a.Paint(a.OutTTY, severityColour[p.Severity], severity), cli.OneLine(p.Summary))
		if p.Since != nil {
			fmt.Fprintf(a.Out, "          Since: %s UTC\n", cli.Stamp(p.Since))
		}
		if p.Cause != "" {
			fmt.Fprintf(a.Out, "          Cause: %s\n", cli.OneLine(p.Cause))
		}
		fmt.Fprintf(a.Out, "          Next:  %s\n\n", cli.OneLine(p.Next))
	}
}

// checkProblems is the outcome of --check.
func checkProblems(s *client.ClusterStatus) error {
	code := cli.ExitOK
	for _, p := range s.Problems {
		if p.Severity == client.SeverityCritical {
			return cli.Silently(cli.ExitCritical)
		}
		code = cli.ExitWarning
	}
	return cli.Silently(code)
}

// storedFiles describes the files on the servers and in S3.
func storedFiles(s *client.ClusterStatus) string {
	var lines []string
	if b := s.Bucket; b != nil && b.Failing {
		lines = append(lines, units.FormatSize(b.Bytes)+" in S3, which is FAILING")
	} else if b != nil {
		lines = append(lines, units.FormatSize(b.Bytes)+" in S3")
	}
	if r := s.Redundancy; r == nil {
		lines = append(lines, "the copies on the servers are unknown until a leader has counted them")
	} else if r.Chunks > 0 || s.Bucket == nil {
		lines = append(lines, r.String())
	}
	return strings.Join(lines, "\n")
}
