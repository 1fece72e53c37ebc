package blobs

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/node/internal/lib/share"
)

func TestReadAhead(t *testing.T) {
	var loading sync.WaitGroup
	defer loading.Wait()
	var loads atomic.Int32
	s := &Store{ahead: share.NewPool("chunks", 2)}
	open := func(chunks ...string) io.Reader {
		var parts []Part
		for _, c := range chunks {
			parts = append(parts, Part{Digest: c})
		}
		return s.readParts(parts, &loading, func(p Part) ([]byte, error) {
			if loads.Add(1); p.Digest == "lost" {
				return nil, errNoCopy
			}
			return []byte(p.Digest), nil
		})
	}
	var got strings.Builder
	r := open("ab", "cd", "", "ef", "g")
	if _, err := io.CopyN(&got, r, 1); err != nil {
		t.Fatal(err)
	}
	if loading.Wait(); loads.Load() != 3 {
		t.Errorf("reading the first chunk loaded %d, want it and the next two", loads.Load())
	}
	if n, err := io.Copy(&got, r); n != 6 || err != nil || got.String() != "abcdefg" {
		t.Errorf("after a partial read: %q, %d bytes, %v", got.String(), n, err)
	}
	if n, err := io.Copy(io.Discard, open("ab", "lost")); n != 2 || !errors.Is(err, errNoCopy) {
		t.Errorf("with a lost chunk: %d bytes, %v", n, err)
	}
	_, closed := io.Pipe()
	closed.Close()
	if _, err := io.Copy(closed, open("ab")); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("to a closed pipe: %v", err)
	}
}

func TestReplicaThatIsBehindDoesNotReportAReplacedChunkAsLost(t *testing.T) {
	s := newSoleVoter(t)
	const text = "stored twice"
	chunk := s.upload(team, text)
	loseUntilCaughtUp := func() {
		row, err := s.Stat(t.Context(), team, chunk.Digest)
		s.ok(err)
		s.objects.remove(row.Object)
		s.host.Barrier = func(context.Context) error {
			s.host.Barrier = context.Context.Err
			s.upload(team, text)
			return nil
		}
	}
	loseUntilCaughtUp()
	if got, err := s.text(team, chunk.Digest, 0); err != nil || got != text {
		t.Errorf("a client read %q: %v", got, err)
	}
	loseUntilCaughtUp()
	if _, err := s.SealedChunk(t.Context(), team, chunk.Digest); err != nil {
		t.Errorf("a worker's read: %v", err)
	}
}
