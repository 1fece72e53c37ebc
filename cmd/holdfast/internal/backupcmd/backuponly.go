//go:build !clientonly

package backupcmd

import (
	"context"
	"errors"
	"fmt"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/backup"
)

// restoreFromBackup is 'backup restore --only'.
func restoreFromBackup(ctx context.Context, a *cli.App, cl *client.Client, b *backup.Backup, req client.PartialRestore) error {
	progress, done := byteProgress(a, "copying")
	out, err := b.RestoreThings(ctx, cl, req, progress)
	done()
	if _, incomplete := errors.AsType[*backup.IncompleteError](err); incomplete {
		return fmt.Errorf("%w\nChoose another with --name, or pass --allow-incomplete to restore a job or a namespace without them", err)
	}
	if err != nil {
		return err
	}
	return printRestored(a, out)
}
