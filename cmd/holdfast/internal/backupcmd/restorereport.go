package backupcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const unknownHistoryWarning = "Users, tokens and role bindings that the original ended after the backup work here: end them again."

const stopWorkersAdvice = "If the backup's cluster is being replaced, stop its workers before the take-over: their tasks would run beside the restored ones."

const repeatedNote = "This cluster was already restored from this backup, so its state stays as it is."

// replaceState restores a state, and says what came back, even with --quiet.
func replaceState(ctx context.Context, a *cli.App, cl *client.Client, state io.ReadSeeker) (*client.RestoreReport, error) {
	report, err := cl.SnapshotRestore(ctx, state)
	switch {
	case err != nil:
		return nil, err
	case report == nil:
		a.Warn("The server did not say what came back: check 'holdfast user list' and 'holdfast token list'.")
	case report.Repeated:
		a.Warn(repeatedNote)
		return report, nil
	default:
		printChanges(a.Err, "Came back from the backup", report.Added)
	}
	a.Warn(unknownHistoryWarning)
	a.NoteStranded(ctx, cl)
	return report, nil
}

// stillHeld is what a restore leaves waiting.
type stillHeld struct {
	Settings []string              `json:"held,omitempty"`
	Work     client.HeldWorkCounts `json:"held_work,omitzero"`
}

// findHeld warns if it cannot look, because what went before has succeeded.
func findHeld(ctx context.Context, a *cli.App, cl *client.Client) stillHeld {
	status, err := backupStatus(ctx, cl)
	if err != nil {
		a.Warn("Could not list what waits for 'holdfast backup take-over'; see 'holdfast cluster status': %s", cli.Clean(err.Error()))
	}
	return stillHeld{status.HeldSettings(), status.HeldWork}
}

// warn is the last line of a restore, and is also printed with --quiet and --json.
func (h stillHeld) warn(a *cli.App) {
	var parts []string
	if h.Work.Once > 0 {
		parts = append(parts, fmt.Sprintf("Work that must not be repeated (%d) stays held until 'holdfast backup release': see 'holdfast backup held'.", h.Work.Once))
	}
	if held := (client.BackupStatus{Held: &h.Settings, HeldWork: h.Work}).AwaitingTakeOver(); held != "" {
		parts = append(parts, "Waiting for 'holdfast backup take-over', once the original has stopped for good: "+held+".")
	}
	a.WarnIfAny(strings.Join(parts, " "))
}
