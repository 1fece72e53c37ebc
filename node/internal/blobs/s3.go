package blobs

import (
	"context"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/client"
	s3 "holdfast/client/bucket"
	"holdfast/fsm"
	"holdfast/node/internal/leader"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/settings"
	"holdfast/node/rpc"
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

func s3Key(b fsm.Blob) string { return "holdfast/" + b.S3Dir + "/" + b.Object }

func (s *Store) putS3(ctx context.Context, b fsm.Blob, sealed []byte) error {
	s3, err := s.openBucket()
	if err == nil {
		err = s3.Put(ctx, s3Key(b), sealed)
	}
	if err == nil {
		return nil
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		s.writeFailed.Store(true)
	}
	code := client.CodeUnavailable
	if status := minio.ToErrorResponse(err).StatusCode; s3 == nil || status == http.StatusForbidden || status == http.StatusNotFound {
		code = client.CodeConflict // retrying cannot help
	}
	return pipeline.Errorf(code, "write to the bucket of the setting storage.s3: %v", err)
}

func (s *Store) hasS3(ctx context.Context, b fsm.Blob) bool {
	if _, damaged := s.damaged.Load(b.Object); damaged {
		return false
	}
	buckets, _ := s.bucketsOf(b)
	return slices.ContainsFunc(buckets, func(s3 *bucket) bool {
		_, err := s3.StatObject(ctx, s3.Name, s3Key(b), minio.StatObjectOptions{})
		return err == nil
	})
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

func (s *Store) getObject(ctx context.Context, s3 *bucket, b fsm.Blob, verify func([]byte) error) ([]byte, error) {
	object, err := s3.GetObject(ctx, s3.Name, s3Key(b), minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close()
	sealed, err := io.ReadAll(io.LimitReader(object, rpc.MaxFrameBytes))
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		return nil, errNoCopy
	}
	if err == nil && verify(sealed) != nil {
		// It is the only copy and the fault may be in transit, so it is not deleted.
		s.host.Log.Warn("a blob in S3 is damaged", "key", s3Key(b))
		s.damaged.Store(b.Object, true)
		return nil, errNoCopy
	}
	return sealed, err
}

// bucketDuty deletes objects without a row, but only in this cluster's directory:
// a restored cluster may share the bucket with the original.
func (s *Store) bucketDuty() leader.Duty {
	const every, listEvery = 10 * time.Second, 6 * time.Hour // listing costs money
	var last fsm.View
	var listed time.Time
	return leader.Duty{Name: "sweep the S3 bucket", Step: func(ctx context.Context) (time.Duration, error) {
		list := time.Since(listed) > listEvery
		if s3Setting.Get(s.host.State).URL == "" || !list && !fsm.Blobs.Changed(last, s.host.State.View()) {
			return every, nil
		}
		began := s.host.Now()
		if err := s.barrier(ctx); err != nil {
			return 0, err
		}
		view := s.host.State.View()
		if err := s.sweepBucket(ctx, last, view, list, began); err != nil {
			s.host.Log.Warn("could not sweep the S3 bucket", "error", err)
			return 3 * every, nil
		}
		if last = view; list {
			listed = time.Now()
		}
		return every, nil
	}}
}

func (s *Store) sweepBucket(ctx context.Context, last, view fsm.View, list bool, asOf time.Time) error {
	s3, err := s.openBucket()
	if err != nil {
		return err
	}
	dir := s.host.ClusterID
	gone := deleted(last, view, dir)
	if list {
		live := objectsOf(view, dir)
		for o := range s3.ListObjectsIter(ctx, s3.Name, minio.ListObjectsOptions{Prefix: s3Key(fsm.Blob{S3Dir: dir}), Recursive: true}) {
			if o.Err != nil {
				return o.Err
			}
			// S3 tolerates 15 minutes of clock skew.
			if _, ok := live[path.Base(o.Key)]; !ok && asOf.Sub(o.LastModified) > orphanAge+15*time.Minute {
				gone = append(gone, fsm.Blob{S3Dir: dir, Object: path.Base(o.Key)})
			}
		}
	}
	for _, b := range gone {
		if err := s3.remove(ctx, b); err != nil {
			return err
		}
	}
	return nil
}
