package node

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/audit"
)

// namesPerRecord keeps the target of an audit record from being cut.
const namesPerRecord = 12

func reportOf(outcome fsm.RestoreOutcome) *client.RestoreReport {
	report := &client.RestoreReport{Added: []client.RestoreChange{}, UnknownHistory: outcome.UnknownHistory}
	for _, change := range outcome.Changes {
		switch change.Effect {
		case fsm.EffectAdded:
			report.Added = append(report.Added, client.RestoreChange(change))
		case fsm.EffectRerun:
			report.Rerun = append(report.Rerun, client.RestoreChange(change))
		}
	}
	for _, change := range outcome.KeptEnded {
		report.KeptEnded = append(report.KeptEnded, client.RestoreChange(change))
	}
	for _, change := range outcome.KeptRevoked {
		report.KeptRevoked = append(report.KeptRevoked, client.RestoreChange(change))
	}
	return report
}

// auditRestore records what a restore has brought back. The leader does so, because
// the server that was asked may never get the response.
func (n *Node) auditRestore(req restoreRequest, report *client.RestoreReport, outcome string) {
	note := func(target string) {
		n.audit.NoteRecord(audit.Record{Principal: req.Principal, Source: req.Source, Action: "restore.added", Target: target, Outcome: outcome}, "")
	}
	var unnamed []string
	for _, change := range report.Added {
		for names := range slices.Chunk(change.Names, namesPerRecord) {
			note(change.Kind + ": " + strings.Join(names, ", "))
		}
		if rest := change.Count - len(change.Names); rest > 0 {
			unnamed = append(unnamed, fmt.Sprintf("%s (%d)", change.Kind, rest))
		}
	}
	if len(unnamed) > 0 {
		note("not named: " + strings.Join(unnamed, ", "))
	}
}
