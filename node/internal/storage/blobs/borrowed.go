package blobs

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jpillora/backoff"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/pipeline"
)

// A chunk is borrowed if a restore has listed it in another cluster's directory of a
// bucket. That cluster may delete it at any time. So it is read, but it never counts
// as stored, and the leader copies it.

// adoptPause outlasts the gaps between the chunks that a restore sends.
const adoptPause = 2 * time.Second

var errLowDisk = errors.New("the disk is nearly full: free some space, or set storage.s3")

func (s *Store) borrowed(b fsm.Blob) bool { return b.S3Dir != "" && b.S3Dir != s.host.ClusterID }

func (s *Store) borrowedChunks(view fsm.View) (chunks []fsm.Blob) {
	for b := range fsm.Blobs.Scan(view, "", "") {
		if s.borrowed(b) {
			chunks = append(chunks, b)
		}
	}
	return chunks
}

// Borrowed returns how many chunks this cluster has not yet copied from the bucket of
// the cluster that it was restored from.
func (s *Store) Borrowed() int { return s.counts().borrowed }

// adoptDuty copies the borrowed chunks. Only a restore adds any.
func (s *Store) adoptDuty() leader.Duty {
	var left int
	pause := backoff.Backoff{Min: adoptPause, Max: restoreStalledAfter}
	stalled := alarm{after: restoreStalledAfter}
	return leader.Duty{Name: "copy restored content", Step: func(ctx context.Context) (time.Duration, error) {
		before := left
		left = s.Borrowed()
		if left == 0 {
			stalled.ring(false, time.Now())
			return 0, nil
		}
		if left != before { // a backup's content may be arriving, which saves the work
			stalled.ring(false, time.Now())
			pause.Reset()
			return pause.Duration(), nil
		}
		gone, err := s.adoptAll(ctx, s.borrowedChunks(s.host.State.View()))
		if stalled.ring(ctx.Err() == nil && s.Borrowed() == left, time.Now()) {
			s.alertBorrowed(left, gone, err)
		}
		return pause.Duration() + time.Duration(gone)*20*time.Millisecond, nil
	}}
}

func (s *Store) alertBorrowed(left, gone int, err error) {
	const advice = "run 'holdfast backup restore --content-only'"
	if gone > 0 {
		s.emit("storage.lost", client.SeverityCritical, fmt.Sprintf("%d restored chunks are missing or damaged in the original cluster's bucket: %s", gone, advice))
		return
	}
	s.emit("storage.degraded", client.SeverityWarning, fmt.Sprintf("%d restored chunks could not be copied from the original cluster's bucket (%v): %s", left, err, advice))
}

// adoptAll counts the chunks that are gone from the bucket, and stops at any other failure.
func (s *Store) adoptAll(ctx context.Context, chunks []fsm.Blob) (gone int, _ error) {
	var notFound atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(repairStreams)
	for _, b := range chunks {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error {
			err := s.adopt(ctx, b)
			if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Code == client.CodeNotFound {
				notFound.Add(1)
				return nil
			}
			return err
		})
	}
	err := group.Wait()
	return int(notFound.Load()), err
}

func (s *Store) adopt(ctx context.Context, b fsm.Blob) error {
	if !current(s.host.State, b) {
		return nil
	}
	// A bucket may hold far more than the disks, and a node with a full disk runs no tasks.
	if usage, _ := s.host.Disk.Measure(); usage.Low && s3Setting.Get(s.host.State).URL == "" {
		return errLowDisk
	}
	data, err := s.loadChunk(ctx, nil, b, inBackground(b))
	if err != nil {
		return err
	}
	return s.putChunk(ctx, b.Namespace, b.Digest, data, s.proposeBlob)
}
