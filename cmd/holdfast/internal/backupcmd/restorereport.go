package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const unknownHistoryWarning = "This cluster has no record of making the backup, so it cannot know which users, tokens and role bindings were ended afterwards. " +
	"End those again after the restore."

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
	a.NoteStranded(ctx, cl) // their work is back as the backup has it, even if it was stopped or transferred since
	return report, nil
}

func givesAccess(c client.RestoreChange) bool {
	return c.Kind == "users" || c.Kind == "API tokens" || c.Kind == "role bindings"
}

func explainOlderServer(err error) error {
	p, ok := errors.AsType[*client.Problem](err)
	if ok && slices.ContainsFunc(p.Errors, func(f client.ProblemField) bool { return f.Location == "query.keep_revoked" }) {
		return fmt.Errorf("%w\nThe server is too old for --keep-revoked: upgrade it. Nothing was changed", err)
	}
	return err
}
