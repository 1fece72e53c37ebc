package backup

import (
	"context"
	"fmt"

	"holdfast/client"
	"holdfast/client/blob"
)

// RestoreWorkspace starts a new workspace in a running cluster from one in the backup, and
// changes nothing else. It copies only the content that the namespace lacks, so calling it
// again resumes it. What an abandoned call has copied expires like any unused upload.
func (b *Backup) RestoreWorkspace(ctx context.Context, to *client.Client, req client.WorkspaceRestore, progress Progress) (*client.RestoredWorkspace, error) {
	dryRun := req
	dryRun.DryRun = true
	plan, err := to.RestoreWorkspace(ctx, b.State, dryRun)
	if err != nil || req.DryRun {
		return plan, err
	}
	for _, list := range plan.Blobs {
		if err := to.UploadChunks(ctx, client.TransferProgress(progress), list, b.readContent); err != nil {
			return nil, fmt.Errorf("copy the files of workspace %s, which is not restored yet: %w", req.From, err)
		}
	}
	return to.RestoreWorkspace(ctx, b.State, req)
}

func (b *Backup) readContent(ctx context.Context, c blob.Chunk) ([]byte, error) {
	data, err := b.repo.readChunk(ctx, client.StoredChunk{Digest: c.Digest, Size: c.Size})
	if unusable(err) {
		return nil, fmt.Errorf("chunk %s is absent or damaged in backup %s; try another backup: %w", c.Digest, b.Name, err)
	}
	return data, err
}
