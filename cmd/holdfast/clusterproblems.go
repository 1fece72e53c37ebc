package main

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/client"
)

const statusHelp = `Show what is wrong with the cluster and what to do about it, then its leader,
task counts, stored files and members. This works without a leader.

Exit codes with --check:
  0    there are no problems
  10   there are warnings only
  11   there is a critical problem
Any other code means that the status could not be read.`

var severityColour = map[string]string{client.SeverityCritical: red, client.SeverityWarning: yellow}

// showProblems begins a status.
func (a *app) showProblems(s *client.ClusterStatus) {
	switch n := len(s.Problems); {
	case s.Problems == nil: // an older release
		return
	case n == 0:
		fmt.Fprint(a.out, "No problems.\n\n")
	case n == 1:
		fmt.Fprint(a.out, "1 problem:\n\n")
	default:
		fmt.Fprintf(a.out, "%d problems:\n\n", n)
	}
	for _, p := range s.Problems {
		severity := fmt.Sprintf("%-8s", strings.ToUpper(oneLine(p.Severity)))
		fmt.Fprintf(a.out, "%s  %s\n", a.paint(a.outTTY, severityColour[p.Severity], severity), oneLine(p.Summary))
		if p.Since != nil {
			fmt.Fprintf(a.out, "          Since: %s UTC\n", stamp(p.Since))
		}
		if p.Cause != "" {
			fmt.Fprintf(a.out, "          Cause: %s\n", oneLine(p.Cause))
		}
		fmt.Fprintf(a.out, "          Next:  %s\n\n", oneLine(p.Next))
	}
}

// checkProblems is the outcome of --check.
func checkProblems(s *client.ClusterStatus) error {
	if s.Problems == nil {
		return errors.New("--check needs a newer release on the server that responded: this one does not report problems")
	}
	code := exitOK
	for _, p := range s.Problems {
		if p.Severity == client.SeverityCritical {
			return silently(exitCritical)
		}
		code = exitWarning
	}
	return silently(code)
}

// storedFiles describes the files on the servers and in S3.
func storedFiles(s *client.ClusterStatus) string {
	var lines []string
	if b := s.Bucket; b != nil && b.Failing {
		lines = append(lines, size(b.Bytes)+" in S3, which is FAILING")
	} else if b != nil {
		lines = append(lines, size(b.Bytes)+" in S3")
	}
	if r := s.Redundancy; r == nil {
		lines = append(lines, "the copies on the servers are unknown until a leader has counted them")
	} else if r.Chunks > 0 || s.Bucket == nil {
		lines = append(lines, r.String())
	}
	return strings.Join(lines, "\n")
}
