package blobs

import (
	"context"

	"holdfast/client/blob"
	"holdfast/node/internal/attempt"
)

// SaveLive is Save for content that may change: it reads src only once.
func (s *Store) SaveLive(ctx context.Context, a *attempt.Attempt, src blob.Source) (string, error) {
	var chunks []blob.Chunk
	err := blob.Split(src, func(data []byte) error {
		chunks = append(chunks, blob.ChunkOf(data))
		return SaveChunk(ctx, a, chunks[len(chunks)-1], data, true)
	})
	if err != nil {
		return "", err
	}
	return SaveList(ctx, a, chunks)
}

// SaveChunk stores one chunk for an attempt. With ask, it first asks whether the store has it.
func SaveChunk(ctx context.Context, a *attempt.Attempt, c blob.Chunk, data []byte, ask bool) error {
	if ask {
		if missing, err := findMissing.Call(ctx, a, []blob.Chunk{c}); err != nil || len(missing) == 0 {
			return err
		}
	}
	_, err := sendChunk.Call(ctx, a, chunkData{c.Digest, data})
	return err
}

// SaveList makes a blob of stored chunks, and returns its digest.
func SaveList(ctx context.Context, a *attempt.Attempt, chunks []blob.Chunk) (string, error) {
	if len(chunks) == 1 {
		return chunks[0].Digest, nil
	}
	return composeBlob.Call(ctx, a, chunks)
}
