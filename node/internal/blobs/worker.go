package blobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/pipeline"
	"holdfast/node/rpc"
	"holdfast/node/worker"
)

// AttemptError converts a Store's error for an attempt.Handler to return, so that
// the worker retries only what can change.
func AttemptError(err error) error {
	if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Code != client.CodeUnavailable {
		return rpc.Errorf(rpc.CodeInvalid, "%s", e.Detail)
	}
	if e, ok := errors.AsType[*fsm.RefusedError](err); ok && e.Code != fsm.CodeUnavailable {
		return rpc.Errorf(rpc.CodeInvalid, "%s", e.Detail)
	}
	return err
}

// DefineMethod declares a call from a worker that acts in its task's namespace.
func DefineMethod[Req, Resp any](name string, handle func(ctx context.Context, s *Store, task *attempt.Task, req Req) (Resp, error)) *attempt.Method[Req, Resp] {
	return attempt.DefineMethod("blobs."+name, func(ctx context.Context, h *feature.Host, task *attempt.Task, req Req) (Resp, error) {
		resp, err := handle(ctx, Feature.Of(h), task, req)
		return resp, AttemptError(err)
	}).Bulk(chunkTimeout)
}

type chunkData struct {
	Digest string `cbor:"1,keyasint"`
	Data   []byte `cbor:"2,keyasint"`
}

var (
	// fetchChunk returns ciphertext, which is useless without a Manifest.
	fetchChunk = DefineMethod("fetch", func(ctx context.Context, s *Store, task *attempt.Task, digest string) ([]byte, error) {
		return s.SealedChunk(ctx, task.Namespace(), digest)
	})
	findMissing = DefineMethod("missing", func(ctx context.Context, s *Store, task *attempt.Task, chunks []blob.Chunk) ([]string, error) {
		return s.Missing(ctx, task.Namespace(), chunks)
	}).WhileStopping()
	sendChunk = DefineMethod("put", func(ctx context.Context, s *Store, task *attempt.Task, c chunkData) (struct{}, error) {
		return struct{}{}, s.PutChunk(ctx, task.Namespace(), c.Digest, c.Data)
	}).WhileStopping()
	composeBlob = DefineMethod("compose", func(ctx context.Context, s *Store, task *attempt.Task, chunks []blob.Chunk) (string, error) {
		b, err := s.Compose(ctx, task.Namespace(), chunks)
		return b.Digest, err
	}).WhileStopping()
)

// transferError is a failure to talk to the servers, or a refusal by them.
type transferError struct{ error }

func (e transferError) Unwrap() error { return e.error }

// TransferFailure marks the error of a call to the servers for Temporary. It keeps nil.
func TransferFailure(err error) error {
	if err == nil {
		return nil
	}
	return transferError{err}
}

// Temporary reports whether another attempt might not meet an error of a transfer.
func Temporary(err error) bool {
	_, transfer := errors.AsType[transferError](err)
	_, final := errors.AsType[*worker.SpecError](err)
	return transfer && !final
}

// Fetch reads a blob in an attempt's namespace on any node, through its cache.
// Call it from a hook.
func (s *Store) Fetch(ctx context.Context, a *attempt.Attempt, m Manifest) io.Reader {
	loading := new(sync.WaitGroup)
	if len(m.Parts) > 1 {
		a.Defer(loading.Wait)
	}
	return s.FetchFrom(ctx, ChunksFor(a), m, loading)
}

// ChunkSource returns the ciphertext of a chunk.
type ChunkSource func(ctx context.Context, digest string) ([]byte, error)

// ChunksFor reads from an attempt's namespace, for as long as the attempt runs.
func ChunksFor(a *attempt.Attempt) ChunkSource {
	return func(ctx context.Context, digest string) ([]byte, error) { return fetchChunk.Call(ctx, a, digest) }
}

// SealedChunk returns the ciphertext of a chunk on a server.
func (s *Store) SealedChunk(ctx context.Context, namespace, digest string) ([]byte, error) {
	_, sealed, err := s.load(ctx, nil, namespace, digest)
	return sealed, err
}

// FetchFrom is Fetch with any source. loading counts the chunks that are being read ahead.
func (s *Store) FetchFrom(ctx context.Context, source ChunkSource, m Manifest, loading *sync.WaitGroup) io.Reader {
	r := &reader{parts: m.Parts, load: func(dst []byte, p Part) ([]byte, error) {
		if err := ctx.Err(); err != nil {
			return nil, TransferFailure(err)
		}
		if plain, ok := s.loadLocal(dst, nil, p); ok {
			return plain, nil
		}
		sealed, err := source(ctx, p.Digest)
		if err != nil {
			return nil, TransferFailure(err)
		}
		plain, err := p.open(dst, bytes.NewReader(sealed))
		if err == nil && !s.objects.has(p.Object) && s.host.Disk.Ensure(int64(len(sealed))) == nil {
			s.cache.add(p.Object, sealed, m.CacheBytes)
		}
		return plain, TransferFailure(err)
	}}
	if len(m.Parts) > 1 {
		r.readAhead(loading)
	}
	return r
}

// Save stores a blob in a running attempt's namespace from any node, and returns
// its digest. A final refusal, as for the quota, wraps a *worker.SpecError.
func (s *Store) Save(ctx context.Context, a *attempt.Attempt, src blob.Source) (string, error) {
	chunks, err := blob.Scan(ctx, src, nil)
	if err != nil {
		return "", err
	}
	digests := []string{chunks[0].Digest}
	if len(chunks) > 1 { // otherwise asking costs as much as sending
		if digests, err = findMissing.Call(ctx, a, chunks); err != nil {
			return "", TransferFailure(err)
		}
	}
	missing := map[string]bool{}
	for _, digest := range digests {
		missing[digest] = true
	}
	err = blob.Send(ctx, src, chunks, missing, func(ctx context.Context, c blob.Chunk, data []byte) error {
		_, err := sendChunk.Call(ctx, a, chunkData{c.Digest, data})
		return TransferFailure(err)
	})
	if err != nil || len(chunks) == 1 {
		return chunks[0].Digest, err
	}
	digest, err := composeBlob.Call(ctx, a, chunks)
	return digest, TransferFailure(err)
}
