//go:build !clientonly

package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/workspacecmd"
	"holdfast/internal/backup"
)

func backupRestoreWorkspaceCmd(a *cli.App) *cobra.Command {
	var req client.WorkspaceRestore
	c := withBackup(a, &cobra.Command{
		Use: "restore-workspace LOCATION", Short: "Restore one workspace under a new name, and change nothing else",
		Long: `Start a new workspace with the last save, image, limits, grants and labels that a
workspace has in a backup. Both are in the current namespace. It goes to its former
owner if they may still have it, and otherwise to you. Processes, named saves and
deadlines are not restored. After an interruption, run the command again.`,
		Example: `  holdfast backup restore-workspace --key-file backup.key --workspace dev --as dev-monday /srv/backup`,
	}, func(ctx context.Context, b *backup.Backup) error {
		return a.With(func(cl *client.Client) error {
			progress, done := byteProgress(a, "copying")
			restored, err := b.RestoreWorkspace(ctx, cl, req, progress)
			done()
			if err != nil {
				return adviseDroppingGrants(err)
			}
			restored.Blobs = nil
			workspacecmd.NoteWorkspace(a, restored.Notice)
			verb := "restored"
			if req.DryRun {
				verb = "would restore"
			}
			return a.Emit(restored, func() {
				a.Say("%s workspace %s from backup %s as %s, owned by %s", verb, cli.Clean(req.From), b.Name, cli.Clean(req.Name), cli.Clean(restored.Owner))
			})
		})
	})
	c.PreRunE = func(*cobra.Command, []string) error {
		if req.From == "" || req.Name == "" {
			return cli.Usagef("name the backup's workspace with --workspace, and the new one with --as")
		}
		return nil
	}
	c.Flags().StringVar(&req.From, "workspace", "", "the workspace's name in the backup")
	c.Flags().StringVar(&req.Name, "as", "", "the name of the new workspace")
	c.Flags().BoolVar(&req.DropGrants, "drop-grants", false, "leave out its mounts, hosts, credentials and secrets")
	c.Flags().BoolVar(&req.DryRun, "dry-run", false, "check the request and change nothing")
	return c
}

// adviseDroppingGrants adds to the refusal of a grant, or of a secret that is gone.
func adviseDroppingGrants(err error) error {
	if !refusesSpec(err) {
		return err
	}
	return fmt.Errorf("%w\nTo restore it without its mounts, hosts, credentials and secrets, add --drop-grants", err)
}

func refusesSpec(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && slices.ContainsFunc(p.Errors, func(e client.ProblemField) bool { return strings.HasPrefix(e.Location, "body.spec.") })
}
