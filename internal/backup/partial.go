package backup

import (
	"context"
	"fmt"

	"holdfast/client"
)

// RestoreThings adds the named things to a running cluster with their files, all or none. It copies only
// the content that the cluster lacks, so calling it again resumes it. What an abandoned call has copied expires.
func (b *Backup) RestoreThings(ctx context.Context, to *client.Client, req client.PartialRestore, progress Progress) (*client.RestoredThings, error) {
	mayLeaveOut := req.AllowIncomplete
	req.AllowIncomplete = false // until all that can be copied has been
	tried := map[client.StoredChunk]bool{}
	for {
		out, err := to.RestoreThings(ctx, b.State, req)
		if err != nil || out.Done || req.DryRun {
			return out, err
		}
		var chunks []client.StoredChunk
		for _, c := range out.Missing {
			if !tried[c] {
				tried[c] = true
				chunks = append(chunks, c)
			}
		}
		if len(chunks) == 0 && (!mayLeaveOut || req.AllowIncomplete) {
			return nil, &IncompleteError{Backup: b.Name, Chunks: len(out.Missing)}
		}
		req.AllowIncomplete = len(chunks) == 0
		_, err = eachChunk(ctx, chunks, progress, func(ctx context.Context, c client.StoredChunk) (bool, error) {
			data, err := b.repo.readChunk(ctx, c)
			if unusable(err) {
				return false, nil
			}
			if err != nil {
				return true, err
			}
			return true, to.PutMissingChunk(ctx, c, data)
		})
		if err != nil {
			return nil, fmt.Errorf("nothing is restored yet, and repeating this resumes it: %w", err)
		}
	}
}

// IncompleteError means that nothing was restored, because neither the backup nor the cluster has some of the content.
type IncompleteError struct {
	Backup string
	Chunks int
}

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("nothing was restored: %d chunks of the files are absent or damaged in backup %s", e.Chunks, e.Backup)
}
