package blobs

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/client"
	s3 "holdfast/client/bucket"
	"holdfast/client/stall"
	"holdfast/fsm"
	"holdfast/node/internal/leader"
	"holdfast/node/internal/outcome"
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
		s.host.Transfers.SentBytes.Add(int64(len(sealed)))
		return nil
	}
	if !errors.Is(context.Cause(ctx), context.Canceled) {
		s.writeFailed.Store(true)
	}
	code := client.CodeUnavailable
	if status := minio.ToErrorResponse(err).StatusCode; s3 == nil || status == http.StatusForbidden || status == http.StatusNotFound {
		code = client.CodeConflict // retrying cannot help
	}
	return pipeline.Errorf(code, "write to the bucket of the setting storage.s3: %v", stall.Explain(ctx, err))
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
		s.reportMissed(ctx, b)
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

// Listing costs money.
const (
	sweepBucketEvery = 10 * time.Second
	listEvery        = 6 * time.Hour
	listLostEvery    = 5 * time.Minute // while objects are lost, because they may be put back
)

const sweepDuty = "sweep the S3 bucket"

// bucketDuty deletes objects without a row, but only in this cluster's directory:
// a restored cluster may share the bucket with the original. It also finds the rows
// without an object. One step lasts the whole term.
func (s *Store) bucketDuty() leader.Duty {
	var last fsm.View
	return leader.Duty{Name: sweepDuty, Step: func(ctx context.Context) (time.Duration, error) {
		defer s.bucketLoss.Store(nil)
		var listed time.Time
		var listedWith S3Config
		relist := s.relist
		for ctx.Err() == nil {
			pause, setting := cmp.Or(s.SweepEvery, sweepBucketEvery), s3Setting.Get(s.host.State)
			lost := s.bucketLoss.Load().count(s.host.State).Chunks > 0
			list := setting != listedWith || time.Since(listed) > listEvery || lost && time.Since(listed) > listLostEvery
			if setting.URL == "" {
				s.host.Outcomes.Report(outcome.Background, sweepDuty, nil)
			} else if list || fsm.Blobs.Changed(last, s.host.State.View()) {
				began := s.host.AgeTime()
				if err := s.barrier(ctx); err != nil {
					pause = time.Second
				} else if view := s.host.State.View(); s.trySweep(ctx, last, view, list, began) {
					last = view
					if list {
						listed, listedWith = time.Now(), setting
					}
				} else {
					pause *= 3
				}
			}
			select {
			case <-relist:
				listed = time.Time{}
				relist = nil // so that reads cause at most one listing in each pause
			case <-time.After(pause):
				relist = s.relist
			case <-ctx.Done():
			}
		}
		return 0, nil
	}}
}

func (s *Store) trySweep(ctx context.Context, last, view fsm.View, list bool, asOf time.Time) (ok bool) {
	err := s.sweepBucket(ctx, last, view, list, asOf)
	if err != nil && ctx.Err() == nil {
		s.host.Log.Warn("could not sweep the S3 bucket", "error", err)
	}
	s.host.Outcomes.Report(outcome.Background, sweepDuty, err)
	return err == nil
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
		unseen := maps.Clone(live)
		for o := range s3.ListObjectsIter(ctx, s3.Name, minio.ListObjectsOptions{Prefix: s3Key(fsm.Blob{S3Dir: dir}), Recursive: true}) {
			if o.Err != nil {
				return o.Err
			}
			object := path.Base(o.Key)
			delete(unseen, object)
			// S3 tolerates 15 minutes of clock skew.
			if _, ok := live[object]; !ok && asOf.Sub(o.LastModified) > orphanAge+15*time.Minute {
				gone = append(gone, fsm.Blob{S3Dir: dir, Object: object})
			}
		}
		if ctx.Err() != nil {
			return ctx.Err() // the iterator may end without reporting it
		}
		s.bucketLoss.Store(&bucketLoss{unseen})
	}
	for _, b := range gone {
		if err := s3.remove(ctx, b); err != nil {
			return err
		}
	}
	return nil
}
