package blobs

import (
	"bytes"
	"context"
	"io"
	"sync"

	"holdfast/client"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/bufpool"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// fetchChunk returns ciphertext, which is useless without a Manifest.
var fetchChunk = DefineMethod("fetch", func(ctx context.Context, s *Store, task *attempt.Task, digest string) (pooledBytes, error) {
	return s.SealedChunk(ctx, task.Namespace(), digest)
}).WhileStopping() // member 0 of a cancelled gang reads the outputs of the others

// pooledBytes is sharedBytes for a response whose buffer nothing else uses.
type pooledBytes []byte

func (b *pooledBytes) UnmarshalBinary(data []byte) error {
	*b = data
	return nil
}

// Recycle implements rpc.Recycler.
func (b pooledBytes) Recycle() { bufpool.Put(b) }

// ChunkSource returns the ciphertext of a chunk, in a buffer that the caller then owns. It waits for its turn in transfer.Fetching.
type ChunkSource func(ctx context.Context, p Part) ([]byte, error)

// ChunksFor reads from an attempt's namespace, for as long as the attempt runs.
func ChunksFor(a *attempt.Attempt) ChunkSource {
	return func(ctx context.Context, p Part) ([]byte, error) {
		release, err := a.Turn(ctx, transfer.Fetching, p.Size)
		if err != nil {
			return nil, err
		}
		defer release()
		fromServers := func() ([]byte, error) { return fetchChunk.Move(ctx, a, p.Size, p.Digest) }
		if !a.Host.WorkerOnly() {
			return fromServers()
		}
		sign := func(ctx context.Context) (signedChunk, error) { return signChunk.Call(ctx, a, p.Digest) }
		return Feature.Of(a.Host).fromBucketOr(ctx, p, sign, fromServers)
	}
}

// Fetch reads a blob in an attempt's namespace on any node, through its cache.
// Call it from a hook.
func (s *Store) Fetch(ctx context.Context, a *attempt.Attempt, m Manifest) io.Reader {
	loading := new(sync.WaitGroup)
	if len(m.Parts) > 1 {
		a.Defer(loading.Wait)
	}
	progress := new(transfer.Progress)
	for _, p := range m.Parts {
		progress.Total += p.Size
	}
	return s.readParts(m.Parts, loading, func(p Part) ([]byte, error) {
		defer showProgress(a, client.WaitFetching, func() string { return "fetching its files: " + progress.String() })()
		ctx, complete := progress.Track(ctx, p.Size)
		defer complete()
		plain, err := s.fetchPart(ctx, ChunksFor(a), p, m.CacheBytes)
		return plain, TransferFailure(err)
	})
}

// FetchFrom is Fetch with any source. loading counts the chunks that are being read ahead.
func (s *Store) FetchFrom(ctx context.Context, source ChunkSource, m Manifest, loading *sync.WaitGroup) io.Reader {
	return s.readParts(m.Parts, loading, func(p Part) ([]byte, error) {
		plain, err := s.fetchPart(ctx, source, p, m.CacheBytes)
		return plain, TransferFailure(err)
	})
}

// fetchPart returns a chunk in a buffer from bufpool. Of several attempts that need the
// same one, the first downloads it and the others find it in the cache.
func (s *Store) fetchPart(ctx context.Context, source ChunkSource, p Part, cacheBytes int64) (plain []byte, err error) {
	arrived, err := s.downloading.begin(ctx, p.Object)
	if err != nil {
		return nil, err
	}
	defer arrived()
	if s.objects.has(p.Object) || s.cache.has(p.Object) {
		arrived()
		release, err := s.host.Transfers.Turn(ctx, transfer.Computing, rpc.Load{Bytes: p.Size})
		if err != nil {
			return nil, err
		}
		plain, intact := s.openLocal(bufpool.Get(int(p.Size)), p)
		release()
		if intact {
			return plain, nil
		}
	}
	sealed, err := source(ctx, p)
	if err != nil {
		return nil, err
	}
	defer bufpool.Put(sealed)
	if plain, err = p.open(bufpool.Get(int(p.Size)), bytes.NewReader(sealed)); err != nil {
		return nil, err
	}
	if !s.objects.has(p.Object) && s.host.Disk.Ensure(int64(len(sealed))) == nil {
		s.cache.add(p.Object, sealed, cacheBytes)
	}
	return plain, nil
}
