package backupcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// restoreFlags are those of every command that replaces the cluster's state.
type restoreFlags struct {
	yes, dryRun, takeOver bool
	client.RestoreOptions
}

func (r *restoreFlags) add(f *pflag.FlagSet) {
	f.BoolVarP(&r.yes, "yes", "y", false, "skip the confirmation prompt")
	f.BoolVar(&r.dryRun, "dry-run", false, "show what would be removed, revived and run again, and change nothing")
	f.BoolVar(&r.KeepRevoked, "keep-revoked", false, "do not revive the users, tokens, roles, role bindings and sign-in settings that this cluster has ended since")
	f.BoolVar(&r.KeepEnded, "keep-ended", false, "do not run again what has ended on this cluster since: keep its results and outputs")
	f.BoolVar(&r.takeOver, "take-over", false, "this cluster replaces the original: use its buckets and alert sinks")
}

// reviewRestore shows what restoring state would change, and reports whether to go on.
func reviewRestore(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags, name string, state io.ReadSeeker) (bool, error) {
	if !flags.takeOver {
		warnIfNothingIsHeld(ctx, a, cl)
	}
	if flags.dryRun {
		preview, err := cl.PreviewRestoreWith(ctx, state, flags.RestoreOptions)
		if client.IsNotFound(err) {
			return false, fmt.Errorf("%w\nThe server is too old to preview a restore: upgrade it", err)
		} else if err != nil {
			return false, explainOlderServer(err)
		}
		err = a.Emit(preview, func() { printPreview(a, a.Out, preview) })
		warnOfNamesakes(a, preview)
		return false, err
	}
	if flags.yes {
		announceRestore(ctx, a, cl, flags, state)
	}
	err := a.Confirm(flags.yes, func() (string, error) {
		if preview, err := cl.PreviewRestoreWith(ctx, state, flags.RestoreOptions); err == nil {
			printPreview(a, a.Err, preview)
			warnOfNamesakes(a, preview)
		} else if client.IsNotFound(err) {
			a.Warn("The server is too old to list what would change.")
		} else {
			return "", explainOlderServer(err)
		}
		revived := "users, tokens and secrets"
		if flags.KeepRevoked {
			revived = "secrets and schedules"
		}
		cluster, err := a.ThisCluster()
		return fmt.Sprintf("Replace every task, job and workspace of %s with those of %s, and revive the %s deleted since?", cluster, name, revived), err
	})
	return err == nil, err
}

// announceRestore is the dry run of a restore that asks nobody. A failure does not prevent the restore.
func announceRestore(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags, state io.ReadSeeker) {
	preview, err := cl.PreviewRestoreWith(ctx, state, flags.RestoreOptions)
	if err == nil {
		printPreview(a, a.Err, preview)
		warnOfNamesakes(a, preview)
	} else if !client.IsNotFound(err) {
		a.Warn("Could not list what the restore changes: %s", cli.Clean(err.Error()))
	}
}

func warnOfNamesakes(a *cli.App, p *client.RestorePreview) {
	for _, c := range p.Changes {
		if c.Kind == "namesakes" {
			a.Warn("%d user(s) get the role bindings and work of another account with their name in the backup: %s.\n"+
				"If that was another person, delete the user after the restore, and create them again.", c.Count, cli.Clean(strings.Join(c.Names, ", ")))
		}
		if c.Kind == "merged namespaces" {
			a.Warn("%d namespace(s) get the secrets, files and work of another one with their name in the backup: %s.\n"+
				"If that was another tenant's, today's members can use all of it. Restore into a new cluster instead, or delete what comes back and replace its secrets.",
				c.Count, cli.Clean(strings.Join(c.Names, ", ")))
		}
	}
}

var restoreEffects = map[string]string{
	"removed": "Removed", "reverted": "Reverted to the backup", "rerun": "Run again",
	"added": "Added, or revived if deleted or revoked since",
}

func printPreview(a *cli.App, w io.Writer, p *client.RestorePreview) {
	fmt.Fprintf(w, "The backup has the state of %s.\n", cli.Stamp(&p.SavedAt))
	if len(p.Changes)+len(p.KeptRevoked)+len(p.KeptEnded) == 0 {
		fmt.Fprintln(w, "The cluster does not differ from it.")
	}
	effect := ""
	for _, c := range p.Changes {
		if c.Effect != effect {
			effect = c.Effect
			fmt.Fprintf(w, "%s:\n", restoreEffects[effect])
		}
		printChange(w, c)
	}
	printChanges(w, keptRevokedHeading, p.KeptRevoked)
	printChanges(w, "Not run again, because they have ended since", p.KeptEnded)
	if p.UnknownHistory {
		a.Warn(unknownHistoryWarning)
		a.Warn(otherClusterWarning)
	}
}

const keptRevokedHeading = "Left out, because their access was ended"

func printChanges(w io.Writer, heading string, changes []client.RestoreChange) {
	if len(changes) > 0 {
		fmt.Fprintf(w, "%s:\n", heading)
	}
	for _, c := range changes {
		printChange(w, c)
	}
}

func printChange(w io.Writer, c client.RestoreChange) {
	line := fmt.Sprintf("  %s (%d)", c.Kind, c.Count)
	if len(c.Names) > 0 {
		line += ": " + strings.Join(c.Names, ", ")
		if more := c.Count - len(c.Names); more > 0 {
			line += fmt.Sprintf(" and %d more", more)
		}
	}
	fmt.Fprintln(w, cli.Clean(line))
}
