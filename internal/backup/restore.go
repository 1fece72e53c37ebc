package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"holdfast/client"
	"holdfast/internal/sealed"
)

// Backup is a backup whose index and state have been checked.
type Backup struct {
	Info
	// State is the snapshot, for Client.PreviewRestore and Client.SnapshotRestore.
	State *sealed.Contents

	repo   *Repository
	chunks []client.StoredChunk
	file   io.ReadCloser // that State reads
}

// Target is a cluster to give content to. A *client.Client is one.
type Target interface {
	MissingChunks(ctx context.Context, chunks []client.StoredChunk) ([]client.StoredChunk, error)
	RestoreChunk(ctx context.Context, chunk client.StoredChunk, data []byte) error
}

// Load opens a backup. An empty name means Newest without a cluster. ctx also covers
// reading State. The caller closes it.
func (r *Repository) Load(ctx context.Context, name string) (_ *Backup, err error) {
	if name == "" {
		if name, err = r.Newest(ctx, ""); err != nil {
			return nil, err
		}
	}
	if err := r.requireBackup(ctx, name); err != nil {
		return nil, err
	}
	return r.open(ctx, name)
}

var errOtherState = errors.New("it belongs to another backup")

func (r *Repository) open(ctx context.Context, name string) (*Backup, error) {
	b := &Backup{repo: r}
	index, err := r.readIndex(ctx, name, func(c client.StoredChunk) { b.chunks = append(b.chunks, c) })
	if err != nil {
		return nil, err
	}
	b.Info = index.Info
	b.State, err = sealed.Check(func() (io.Reader, error) {
		b.Close()
		file, err := r.loc.get(ctx, stateFile(name))
		if err == nil {
			b.file = file
		}
		return file, err
	}, r.secret)
	if err == nil && b.State.SHA256 != b.StateSHA256 {
		err = errOtherState
	}
	if err != nil {
		b.Close()
		return nil, fmt.Errorf("read the state of backup %s: %w", name, err)
	}
	return b, nil
}

// Close releases the file that State reads.
func (b *Backup) Close() {
	if b.file != nil {
		_ = b.file.Close() // it was only read
		b.file = nil
	}
}

// Verify reads all content, and returns the chunks that are absent or damaged.
func (b *Backup) Verify(ctx context.Context, progress Progress) ([]client.StoredChunk, error) {
	return eachChunk(ctx, b.chunks, progress, func(ctx context.Context, c client.StoredChunk) (bool, error) {
		if _, err := b.repo.readChunk(ctx, c); !unusable(err) {
			return true, err
		}
		return false, nil
	})
}

// RestoreContent sends the chunks that a cluster lists and lacks, so calling it again
// resumes it. It goes on past chunks that are absent or damaged here, and returns them.
func (b *Backup) RestoreContent(ctx context.Context, to Target, progress Progress) (sentBytes int64, bad []client.StoredChunk, err error) {
	missing, err := to.MissingChunks(ctx, b.chunks)
	if err != nil {
		return 0, nil, err
	}
	bad, err = eachChunk(ctx, missing, progress, func(ctx context.Context, c client.StoredChunk) (bool, error) {
		data, err := b.repo.readChunk(ctx, c)
		if unusable(err) {
			return false, nil
		}
		if err == nil {
			err = to.RestoreChunk(ctx, c, data)
		}
		if client.IsNotFound(err) { // it has expired meanwhile
			err = nil
		}
		return true, err
	})
	return sizeOf(missing) - sizeOf(bad), bad, err
}
