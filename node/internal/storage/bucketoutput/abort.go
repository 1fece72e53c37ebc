package bucketoutput

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/urlinput"
)

const (
	abortEvery = time.Second
	// abortPause replaces that after a failure.
	abortPause = 5 * time.Second
	// abortTimeout is for one bucket in one round, so that a slow one delays the others little.
	abortTimeout    = 15 * time.Second
	parallelBuckets = 16
	// abortFor is how long the leader tries to abort an upload.
	abortFor = 7 * 24 * time.Hour

	proposeTimeout = 10 * time.Second
)

var abortingUploads = outcome.Define(outcome.Activity{
	Code:    "uploads_unfinished",
	Summary: "A bucket{subjects} keeps the parts of unfinished uploads, because {nodes} cannot abort them.",
	Next:    "Fix the cause, such as an expired key or a missing right to abort uploads; they are then aborted by themselves.",
	After:   2 * time.Minute,
	Expiry:  time.Minute, // another node may lead by now
})

// propose returns an *rpc.Error, unless the state has refused the command.
func (s *Service) propose(ctx context.Context, kind fsm.CommandType, body any) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := s.host.Propose(ctx, "node:"+s.host.NodeID, kind, body)
	if err != nil && !errors.As(err, new(*fsm.RefusedError)) {
		return rpc.Errorf(rpc.CodeUnavailable, "%v", err)
	}
	return err
}

func (s *Service) drop(ctx context.Context, batch *fsm.UploadBatch) error {
	return s.propose(ctx, fsm.CmdForgetUploads, fsm.ForgetUploads{Key: batch.Key(), ID: batch.ID, Uploads: len(batch.Uploads)})
}

// giveUp drops a batch whose uploads cannot be aborted.
func (s *Service) giveUp(ctx context.Context, batch *fsm.UploadBatch, why error) error {
	s.host.Log.Warn("leaving unfinished uploads in a bucket", "namespace", batch.Namespace, "task", batch.Task, "prefix", batch.Dir, "error", why)
	return s.drop(ctx, batch)
}

// abort ends the uploads of a batch, and removes it.
func (s *Service) abort(ctx context.Context, batch fsm.UploadBatch) error {
	reader := urlinput.Reader{Namespace: batch.Namespace, Principal: "node:" + s.host.NodeID, Purpose: "aborting unfinished uploads"}
	d, err := s.open(reader, batch.Access, batch.Dir)
	if err != nil { // its key is gone, and a row would keep its namespace from being deleted
		return s.giveUp(ctx, &batch, err)
	}
	err = d.abortKnown(ctx, &batch)
	if err != nil && s3.CodeOf(err) != minio.NoSuchBucket {
		return err
	}
	return d.forget(ctx, &batch)
}

func (d *directory) abortKnown(ctx context.Context, batch *fsm.UploadBatch) error {
	return d.forEach(ctx, len(batch.Uploads), requestTimeout, func(ctx context.Context, i int) error {
		if batch.Uploads[i] == "" { // it has not begun
			return nil
		}
		return d.bucket.AbortUpload(ctx, d.prefix+batch.Names[i], batch.Uploads[i])
	})
}

// forget removes a batch whose recorded uploads have ended.
func (d *directory) forget(ctx context.Context, batch *fsm.UploadBatch) error {
	if batch.Strays {
		err := d.forEach(ctx, len(batch.Names), requestTimeout, func(ctx context.Context, i int) error { return d.abortStrays(ctx, batch.Names[i]) })
		if err != nil {
			return err
		}
	}
	return d.drop(ctx, batch)
}

// abortStrays ends the uploads of a name that have no part and that no batch has. If another attempt
// has only just begun one of them, it begins again.
func (d *directory) abortStrays(ctx context.Context, name string) error {
	uploads, err := d.bucket.EmptyUploads(ctx, d.prefix+name)
	if isRefusal(err) { // listing uploads is a right of its own, and these cost nothing
		return nil
	}
	if err != nil {
		return err
	}
	for other := range fsm.UploadBatches.Scan(d.host.State, fsm.UploadsInto(d.namespace, d.url), "") {
		uploads = slices.DeleteFunc(uploads, func(id string) bool { return slices.Contains(other.Uploads, id) })
	}
	for _, upload := range uploads {
		if err := d.bucket.AbortUpload(ctx, d.prefix+name, upload); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) abortDuty() leader.Duty {
	var next time.Time
	return leader.Duty{
		Name: "abort unfinished uploads", WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable },
		Step: func(ctx context.Context) (time.Duration, error) {
			if fsm.UploadBatches.Len(s.host.State) == 0 {
				return 0, nil
			}
			if wait := time.Until(next); wait > 0 {
				return wait, nil
			}
			pause := abortEvery
			if err := s.abortAbandoned(ctx); err != nil { // it has reported that for its bucket
				pause = abortPause
			}
			next = time.Now().Add(pause)
			return pause, nil
		},
	}
}

// abortAbandoned aborts the uploads of all attempts that have ended.
func (s *Service) abortAbandoned(ctx context.Context) error {
	byBucket := map[string][]fsm.UploadBatch{}
	for batch := range fsm.UploadBatches.Scan(s.host.State, "", "") {
		if s.host.State.Abandoned(&batch) {
			bucket, _ := urlinput.SplitS3(batch.Dir)
			subject := fmt.Sprintf("%s for %s", bucket, batch.Namespace)
			byBucket[subject] = append(byBucket[subject], batch)
		}
	}
	var buckets errgroup.Group
	buckets.SetLimit(parallelBuckets)
	for subject, batches := range byBucket {
		buckets.Go(func() error {
			err := s.abortAll(ctx, batches)
			s.host.Outcomes.Report(abortingUploads, subject, err)
			return err
		})
	}
	return buckets.Wait()
}

// abortAll is for batches in one bucket. It goes on past a refusal, which may concern only one prefix.
func (s *Service) abortAll(ctx context.Context, batches []fsm.UploadBatch) (failure error) {
	round, cancel := context.WithTimeout(ctx, abortTimeout)
	defer cancel()
	for _, batch := range batches {
		err := s.abort(round, batch)
		if err != nil && s.host.AgeTime().Sub(time.Unix(0, batch.RecordedAt)) > abortFor {
			err = s.giveUp(ctx, &batch, err)
		}
		if err == nil {
			continue
		}
		failure = errors.New(explain(err, batch.Access))
		if !isRefusal(err) {
			break
		}
	}
	return failure
}
