package blobs

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client/blob"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/transfer"
)

// renewEvery keeps the first chunks of a very slow Save within storage.grace.
const renewEvery = 10 * time.Minute

// sharedBytes is decoded without a copy, so it keeps its whole request in memory.
type sharedBytes []byte

func (b *sharedBytes) UnmarshalBinary(data []byte) error {
	*b = data
	return nil
}

type chunkData struct {
	Digest string      `cbor:"1,keyasint"`
	Data   sharedBytes `cbor:"2,keyasint"`
}

var (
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

// Save stores a blob in a running attempt's namespace from any node, and returns
// its digest. A final refusal, as for the quota, wraps a *worker.SpecError.
func (s *Store) Save(ctx context.Context, a *attempt.Attempt, src blob.Source) (string, error) {
	chunks, err := blob.List(ctx, src)
	if err != nil {
		return "", err
	}
	missing := []string{chunks[0].Digest}
	if len(chunks) > 1 || chunks[0].Size > transfer.SmallBytes { // otherwise asking costs as much as sending
		if missing, err = findMissing.Call(ctx, a, chunks); err != nil {
			return "", TransferFailure(err)
		}
	}
	if len(missing) > 0 {
		if err := sendMissing(ctx, a, src, chunks, missing); err != nil {
			return "", err
		}
	}
	digest, err := SaveList(ctx, a, chunks)
	return digest, TransferFailure(err)
}

// sendMissing reads a listed source again, and sends the chunks with some digests.
func sendMissing(ctx context.Context, a *attempt.Attempt, src blob.Source, chunks []blob.Chunk, digests []string) error {
	sending, ctx := errgroup.WithContext(ctx)
	w := &chunkSender{ctx: ctx, attempt: a, sending: sending, chunks: chunks, missing: map[string]bool{}, renewed: time.Now()}
	for _, digest := range digests {
		w.missing[digest] = true
	}
	_, w.progress.Total = blob.Sum(chunks)
	defer showProgress(a, "storing its outputs", &w.progress)()

	err := w.begin()
	if err == nil {
		err = src(w)
	}
	if err == nil && w.index < len(chunks) {
		err = blob.ErrChanged
	}
	if w.release != nil {
		w.release()
	}
	return cmp.Or(sending.Wait(), err)
}

// chunkSender cuts what is written to it into known chunks. It has memory for a chunk
// only while that has a turn. The server verifies each, since the source may have changed.
type chunkSender struct {
	ctx      context.Context
	attempt  *attempt.Attempt
	sending  *errgroup.Group
	chunks   []blob.Chunk
	missing  map[string]bool
	progress transfer.Progress
	renewed  time.Time
	failure  error // remembered, in case the source ignores it

	index   int    // of the current chunk
	left    int64  // its bytes that have yet to be written
	data    []byte // its content so far, if it is to be sent
	release func() // its turn, likewise
}

func (w *chunkSender) Write(p []byte) (written int, _ error) {
	for written < len(p) && w.failure == nil {
		if w.index == len(w.chunks) {
			return written, blob.ErrChanged
		}
		n := min(len(p)-written, int(w.left))
		if w.release != nil {
			w.data = append(w.data, p[written:written+n]...)
		}
		written += n
		w.left -= int64(n)
		if w.left == 0 {
			w.finish()
			w.failure = w.begin()
		}
	}
	return written, w.failure
}

// begin prepares for the current chunk, and waits for its turn if it is to be sent.
func (w *chunkSender) begin() (err error) {
	if w.index == len(w.chunks) || w.ctx.Err() != nil {
		return TransferFailure(w.ctx.Err())
	}
	if time.Since(w.renewed) > renewEvery {
		w.renewed = time.Now()
		_, _ = findMissing.Call(w.ctx, w.attempt, w.chunks) // the next chunk would meet the same failure
	}
	c := w.chunks[w.index]
	w.left = c.Size
	if w.missing[c.Digest] {
		delete(w.missing, c.Digest)
		if w.release, err = w.attempt.Turn(w.ctx, transfer.Storing, c.Size); err != nil {
			return TransferFailure(err)
		}
		w.data = make([]byte, 0, c.Size)
	}
	if c.Size == 0 { // the only chunk of an empty blob
		w.finish()
	}
	return nil
}

// finish hands the current chunk and its turn to a goroutine.
func (w *chunkSender) finish() {
	c, data, release := w.chunks[w.index], w.data, w.release
	w.index++
	w.data = nil
	w.release = nil
	ctx, complete := w.progress.Track(w.ctx, c.Size)
	if release == nil {
		complete()
		return
	}
	w.sending.Go(func() error {
		defer release()
		if _, err := sendChunk.Move(ctx, w.attempt, c.Size, chunkData{c.Digest, data}); err != nil {
			return TransferFailure(err)
		}
		complete()
		return nil
	})
}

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

// SaveChunk stores one chunk for an attempt, in its turn. With ask, it first asks whether
// the store has it. The caller bounds how many chunks it has waiting.
func SaveChunk(ctx context.Context, a *attempt.Attempt, c blob.Chunk, data []byte, ask bool) error {
	if ask {
		if missing, err := findMissing.Call(ctx, a, []blob.Chunk{c}); err != nil || len(missing) == 0 {
			return err
		}
	}
	release, err := a.Turn(ctx, transfer.Storing, c.Size)
	if err != nil {
		return err
	}
	defer release()
	_, err = sendChunk.Move(ctx, a, c.Size, chunkData{c.Digest, data})
	return err
}

// SaveList makes a blob of stored chunks, and returns its digest.
func SaveList(ctx context.Context, a *attempt.Attempt, chunks []blob.Chunk) (string, error) {
	if len(chunks) == 1 {
		return chunks[0].Digest, nil
	}
	return composeBlob.Call(ctx, a, chunks)
}
