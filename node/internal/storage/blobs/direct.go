package blobs

import (
	"context"
	"errors"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/transfer"
)

// This file lets a worker read a chunk from the bucket, by a URL that a server signs for that one
// object. The worker gets no more than a server would send it: ciphertext, which it verifies.

var directSetting = settings.Define("storage.direct_reads", "Whether workers read large chunks from the bucket of storage.s3 themselves, instead of through a server.", false, nil)

const (
	// signedLife allows for a server's clock that is behind the bucket's.
	signedLife = 15 * time.Minute
	// directTimeout ends a read without progress. It is short, because the servers are another way.
	directTimeout = 10 * time.Second
	// directPause is how long a worker uses the servers after a failure.
	directPause = time.Minute
)

var readingDirectly = outcome.Define(outcome.Activity{
	Code:    "direct_reads_failing",
	Summary: "The S3 bucket cannot be read from {nodes}, so inputs pass through the servers.",
	Next:    "Let the workers reach the address in 'holdfast settings get storage.s3', or turn off storage.direct_reads.",
	After:   directPause,
	Expiry:  10 * directPause,
})

// readDirectly reports whether workers should. For a small chunk, asking for its URL takes as long as asking for it.
func (s *Store) readDirectly(b fsm.Blob) bool {
	return b.S3Dir == s.host.ClusterID && b.Size > transfer.SmallBytes && directSetting.Get(s.host.State)
}

// signedChunk must not be logged or stored.
type signedChunk struct {
	URL    string `cbor:"1,keyasint"`
	CACert string `cbor:"2,keyasint,omitempty"`
}

var signChunk = DefineMethod("sign", func(ctx context.Context, s *Store, task *attempt.Task, digest string) (signedChunk, error) {
	return s.sign(ctx, task.Namespace(), digest)
})

// sign fails with CodeConflict, so that the worker goes on to the servers at once.
func (s *Store) sign(ctx context.Context, namespace, digest string) (signedChunk, error) {
	b, err := s.Stat(ctx, namespace, digest)
	if err != nil {
		return signedChunk{}, err
	}
	if !s.readDirectly(b) {
		return signedChunk{}, pipeline.Errorf(client.CodeConflict, "chunk %.12s is read through the servers", digest)
	}
	var signed signedChunk
	own, err := s.openBucket()
	if err == nil {
		signed.CACert = own.CACert
		signed.URL, err = own.SignGet(ctx, s3Key(b), signedLife)
	}
	if err != nil {
		return signed, pipeline.Errorf(client.CodeConflict, "sign a request for chunk %.12s: %v", digest, err)
	}
	return signed, nil
}

// directReader is a worker's access to the bucket. The zero value is ready for use.
type directReader struct {
	mu       sync.Mutex
	reader   *s3.SignedReader
	caCert   string
	failedAt time.Time
}

func (d *directReader) paused() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.failedAt) < directPause
}

func (d *directReader) pause() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failedAt = time.Now()
}

func (d *directReader) connect(caCert string) (*s3.SignedReader, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reader != nil && d.caCert == caCert {
		return d.reader, nil
	}
	reader, err := s3.NewSignedReader(caCert)
	if err != nil {
		return nil, err
	}
	d.reader.Close()
	d.reader = reader
	d.caCert = caCert
	return reader, nil
}

func (d *directReader) closeAfter(ctx context.Context) {
	<-ctx.Done()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reader.Close()
}

var errNotTheChunk = errors.New("the bucket has sent something other than the chunk")

// read returns the verified ciphertext of a chunk.
func (d *directReader) read(ctx context.Context, signed signedChunk, p Part) ([]byte, error) {
	reader, err := d.connect(signed.CACert)
	if err != nil {
		return nil, err
	}
	ctx, cancel := stall.Watch(ctx, directTimeout)
	defer cancel()
	object, err := reader.Get(ctx, signed.URL)
	if err != nil {
		return nil, stall.Explain(ctx, err)
	}
	defer object.Close()
	sealed, err := readSealed(stall.Reader(ctx, object), p.Size)
	if err != nil {
		return nil, stall.Explain(ctx, err)
	}
	if p.authenticate(sealed) != nil {
		return nil, errNotTheChunk
	}
	return sealed, nil
}

// fromBucketOr reads a chunk directly if it can, and otherwise from the servers. Those also
// decide what a failure means: the object may be lost, or the whole bucket down.
func (s *Store) fromBucketOr(ctx context.Context, p Part, sign func(context.Context) (signedChunk, error), fromServers func() ([]byte, error)) ([]byte, error) {
	if !p.Direct || s.direct.paused() {
		return fromServers()
	}
	signing, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	signed, err := sign(signing)
	if err != nil {
		if errors.Is(signing.Err(), context.DeadlineExceeded) {
			s.direct.pause()
		}
		return fromServers()
	}
	sealed, failure := s.direct.read(ctx, signed, p)
	if failure == nil {
		s.host.Outcomes.Report(readingDirectly, "", nil)
		return sealed, nil
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	s.direct.pause()
	sealed, err = fromServers()
	if err == nil {
		s.host.Outcomes.Report(readingDirectly, "", failure)
	}
	return sealed, err
}
