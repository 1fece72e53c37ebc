package blob

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
)

func TestScanAndSend(t *testing.T) {
	data := make([]byte, (parallelChunks+2)*MaxChunkBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	var want []Chunk
	for part := range slices.Chunk(data, MaxChunkBytes) {
		want = append(want, ChunkOf(part))
	}
	if got, err := Scan(t.Context(), Bytes(data), nil); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	missing := map[string]bool{}
	for _, c := range want[1:] {
		missing[c.Digest] = true
	}
	var sent atomic.Int64
	err := Send(t.Context(), Bytes(data), want, missing, func(_ context.Context, c Chunk, data []byte) error {
		if sent.Add(c.Size); ChunkOf(data) != c {
			t.Errorf("the buffer of %v has other content", c)
		}
		return nil
	})
	if err != nil || sent.Load() != int64(len(data))-want[0].Size {
		t.Errorf("sent %d bytes, want all but the first chunk: %v", sent.Load(), err)
	}
}
