package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const unknownHistoryWarning = "This cluster has no record of making the backup, so it cannot know which users, tokens and role bindings were ended afterwards. " +
	"End those again after the restore."

const otherClusterWarning = "Nor can it know which tasks have ended there since, or still run. " + stopWorkersAdvice

const stopWorkersAdvice = "If the backup's cluster is being replaced, stop its workers before the restore: their tasks would run beside the restored ones."

// replaceState restores a state, and says what came back, even with --quiet.
func replaceState(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags, state io.ReadSeeker) (*client.RestoreReport, error) {
	report, err := cl.SnapshotRestoreWith(ctx, state, flags.RestoreOptions)
	if err != nil {
		return nil, explainOlderServer(err)
	}
	if report == nil {
		a.Warn("The server did not say what came back: check 'holdfast user list' and 'holdfast token list'.")
		return nil, nil
	}
	printChanges(a.Err, "Came back from the backup", report.Added)
	printChanges(a.Err, keptRevokedHeading, report.KeptRevoked)
	if report.UnknownHistory {
		a.Warn(unknownHistoryWarning)
	} else if slices.ContainsFunc(report.Added, givesAccess) {
		a.Warn("Access that had been ended works again. Unless you meant that, end it again, and next time pass --keep-revoked.")
	}
	warnOfReruns(a, flags, report)
	a.NoteStranded(ctx, cl) // their work is back as the backup has it, even if it was stopped or transferred since
	return report, nil
}

// warnOfReruns repeats a part of the preview, because more may have begun since.
func warnOfReruns(a *cli.App, flags restoreFlags, report *client.RestoreReport) {
	printChanges(a.Err, "Queued again, so their side effects repeat", report.Rerun)
	if len(report.Rerun) > 0 && !flags.KeepEnded && !report.UnknownHistory {
		a.Warn("Cancel what must not run again. With --keep-ended, work that has ended since the backup stays ended.")
	}
}

func givesAccess(c client.RestoreChange) bool {
	return c.Kind == "users" || c.Kind == "API tokens" || c.Kind == "role bindings"
}

func explainOlderServer(err error) error {
	p, ok := errors.AsType[*client.Problem](err)
	if !ok {
		return err
	}
	for _, f := range p.Errors {
		if option, found := strings.CutPrefix(f.Location, "query.keep_"); found {
			return fmt.Errorf("%w\nThe server is too old for --keep-%s: upgrade it. Nothing was changed", err, option)
		}
	}
	return err
}
