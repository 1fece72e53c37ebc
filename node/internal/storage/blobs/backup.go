package blobs

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// survivorTimeout is what a dead server adds to the search for a chunk.
const survivorTimeout = 2 * time.Second

// Chunks yields every chunk that a view of the state lists.
func Chunks(view fsm.View) iter.Seq[client.StoredChunk] {
	return func(yield func(client.StoredChunk) bool) {
		for b := range fsm.Blobs.Scan(view, "", "") {
			if b.Object != "" && !yield(client.StoredChunk{Namespace: b.Namespace, Digest: b.Digest, Size: b.Size}) {
				return
			}
		}
	}
}

func (s *Store) statChunk(ctx context.Context, namespace, digest string) (fsm.Blob, error) {
	b, err := s.Stat(ctx, namespace, digest)
	if _, refused := errors.AsType[*fsm.RefusedError](err); refused || err == nil && b.Object == "" {
		err = pipeline.Errorf(client.CodeNotFound, "namespace %.64q has no chunk %.64q", namespace, digest)
	}
	return b, err
}

// ReadChunk returns the verified content of one chunk.
func (s *Store) ReadChunk(ctx context.Context, namespace, digest string) ([]byte, error) {
	if _, err := s.statChunk(ctx, namespace, digest); err != nil {
		return nil, err
	}
	return s.load(ctx, nil, namespace, digest)
}

// ReadSurvivingChunk is ReadChunk for a cluster without a quorum. It does not wait for servers
// that may be gone for good: a chunk that no running server holds is not found.
func (s *Store) ReadSurvivingChunk(ctx context.Context, namespace, digest string) ([]byte, error) {
	b, _ := fsm.Blobs.Get(s.host.State, namespace+"/"+digest)
	onDisks := b.Object != "" && b.S3Dir == ""
	if onDisks && !s.objects.has(b.Object) && !s.anyPeerHolds(ctx, b.Object) {
		return nil, pipeline.Errorf(client.CodeNotFound, "no running server holds chunk %.12s", b.Digest)
	}
	return s.ReadChunk(ctx, namespace, digest)
}

func (s *Store) anyPeerHolds(ctx context.Context, object string) bool {
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	var held atomic.Bool
	var asking sync.WaitGroup
	for _, server := range s.host.State.Servers() {
		if server.Removed {
			continue
		}
		asking.Go(func() {
			if s.ask(ctx, string(server.ID), methodHas, peerRequest{Object: object}) == nil {
				held.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return held.Load()
}

// RestoreChunk stores the content of a chunk that the state lists.
func (s *Store) RestoreChunk(ctx context.Context, namespace, digest string, data []byte) error {
	b, err := s.statChunk(ctx, namespace, digest)
	if err == nil {
		err = s.PutChunk(ctx, namespace, digest, data)
	}
	if _, awaited := fsm.AwaitedChunks.Get(s.host.State, b.Key()); err != nil || !awaited {
		return err
	}
	return s.propose(ctx, fsm.CmdFoundChunks, fsm.FoundChunks{Keys: []string{b.Key()}})
}

// Lacking returns those of some chunks that the state lists and that are not stored durably.
func (s *Store) Lacking(ctx context.Context, chunks []client.StoredChunk) ([]client.StoredChunk, error) {
	if err := s.barrier(ctx); err != nil {
		return nil, err
	}
	view := s.host.State.View()
	return filterInParallel(ctx, chunks, func(c client.StoredChunk) bool {
		b, _ := fsm.Blobs.Get(view, c.Namespace+"/"+c.Digest)
		_, awaited := fsm.AwaitedChunks.Get(view, b.Key())
		return b.Object != "" && (awaited || !s.exists(ctx, b))
	})
}

func filterInParallel[T any](ctx context.Context, all []T, keep func(T) bool) (kept []T, err error) {
	keeps := make([]bool, len(all))
	var group errgroup.Group
	group.SetLimit(16)
	for i, v := range all {
		group.Go(func() error {
			keeps[i] = ctx.Err() == nil && keep(v)
			return ctx.Err()
		})
	}
	err = group.Wait()
	for i, v := range all {
		if keeps[i] {
			kept = append(kept, v)
		}
	}
	return kept, err
}
