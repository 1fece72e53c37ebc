package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rpc"
)

var s3Setting = settings.Define("storage.s3", "An S3-compatible bucket for new blobs, instead of the servers' disks.", S3Config{}, S3Config.Check)

// bucket is a client for one configuration.
type bucket struct{ *s3.Bucket }

func (b *bucket) close() {
	if b != nil {
		b.Close()
	}
}

func (b *bucket) remove(ctx context.Context, chunk fsm.Blob) error {
	return b.Remove(ctx, s3Key(chunk))
}

func (s *Store) openBucket() (*bucket, error) {
	setting := s3Setting.Get(s.host.State)
	if setting.URL == "" {
		return nil, errors.New("the content is in S3, but storage.s3 is not set")
	}
	return s.connect(setting, &s.bucket)
}

// bucketsOf returns the buckets that may have a chunk. A borrowed one is in the
// original cluster's, unless the operator has copied the objects to this one's.
func (s *Store) bucketsOf(chunk fsm.Blob) (buckets []*bucket, _ error) {
	own, err := s.openBucket()
	if err == nil {
		buckets = append(buckets, own)
	}
	setting, _ := s3Setting.Inherited(s.host.State)
	if s.borrowed(chunk) && setting.URL != "" && setting != s3Setting.Get(s.host.State) {
		var original *bucket
		if original, err = s.connect(setting, &s.inherited); err == nil {
			buckets = append(buckets, original)
		}
	}
	if len(buckets) == 0 {
		return nil, err
	}
	return buckets, nil
}

// connect reuses the client in a slot for as long as its configuration stays the same.
func (s *Store) connect(setting S3Config, slot *atomic.Pointer[bucket]) (*bucket, error) {
	config, err := setting.Resolve(s.host)
	if err != nil {
		return nil, err
	}
	if b := slot.Load(); b != nil && b.Config == config {
		return b, nil
	}
	opened, err := s3.Open(config)
	if err != nil {
		return nil, err
	}
	b := &bucket{opened}
	slot.Swap(b).close()
	return b, nil
}

func s3Key(b fsm.Blob) string { return s3Prefix + b.S3Dir + "/" + b.Object }

func (s *Store) putS3(ctx context.Context, b fsm.Blob, sealed []byte) error {
	own, err := s.openBucket()
	if err == nil {
		err = own.Put(ctx, s3Key(b), sealed)
	}
	if err == nil {
		s.host.Transfers.SentBytes.Add(int64(len(sealed)))
		return nil
	}
	if !errors.Is(context.Cause(ctx), context.Canceled) && !s3.IsThrottled(err) {
		s.writeFailed.Store(true)
	}
	code := client.CodeUnavailable
	if status := s3.StatusOf(err); own == nil || status == http.StatusForbidden || status == http.StatusNotFound {
		code = client.CodeConflict // retrying cannot help
	}
	return pipeline.Errorf(code, "write to the bucket of the setting storage.s3: %v", stall.Explain(ctx, err))
}

func (s *Store) hasS3(ctx context.Context, b fsm.Blob) bool {
	if _, damaged := s.damaged.Load(b.Object); damaged {
		return false
	}
	buckets, _ := s.bucketsOf(b)
	return slices.ContainsFunc(buckets, func(s3 *bucket) bool { return s3.Readable(ctx, s3Key(b)) == nil })
}

func (s *Store) getS3(ctx context.Context, b fsm.Blob, verify func([]byte) error) (sealed []byte, _ error) {
	buckets, err := s.bucketsOf(b)
	for _, s3 := range buckets {
		if sealed, err = s.getObject(ctx, s3, b, verify); err == nil {
			break
		}
	}
	return sealed, err
}

var readingArchived = outcome.Define(outcome.Activity{
	Code:    "bucket_archives_files",
	Summary: "Stored files cannot be read from {nodes}, because the S3 bucket has archived them.",
	Next:    "Exclude holdfast/ from the bucket's lifecycle transitions, and restore the objects there or upload the files again.",
	Expiry:  time.Hour,
})

func (s *Store) getObject(ctx context.Context, from *bucket, b fsm.Blob, verify func([]byte) error) ([]byte, error) {
	object, err := from.Get(ctx, s3Key(b))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.reportMissed(ctx, b)
		return nil, errNoCopy
	case errors.Is(err, s3.ErrArchived):
		s.host.Outcomes.Report(readingArchived, "", fmt.Errorf("%s: %w", s3Key(b), err))
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("the bucket of the setting storage.s3: %w", err)
	}
	defer object.Close()
	sealed, err := readSealed(object, b.Size)
	if err == nil && verify(sealed) != nil {
		// It is the only copy and the fault may be in transit, so it is not deleted.
		s.host.Log.Warn("a blob in S3 is damaged", "key", s3Key(b))
		s.damaged.Store(b.Object, true)
		return nil, errNoCopy
	}
	return sealed, err
}

// readSealed reads the object of a chunk with a given size.
func readSealed(object io.Reader, size int64) ([]byte, error) {
	sealed := bytes.NewBuffer(borrow(size))
	_, err := sealed.ReadFrom(io.LimitReader(object, rpc.MaxFrameBytes))
	return sealed.Bytes(), err
}
