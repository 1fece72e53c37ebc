package blobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/lib/outcome"
)

// Requests cost money.
const (
	sweepBucketEvery = 10 * time.Second
	listEvery        = 6 * time.Hour
	listLostEvery    = 5 * time.Minute // while objects are lost, because they may be put back
	maxSweepRetry    = time.Hour

	versionsEvery      = time.Hour
	versionsAgainEvery = time.Minute // while there is a warning

	// maxUndeleted bounds the objects that wait for another try. A listing finds the others again.
	maxUndeleted = 100_000
)

const sweepDuty = "sweep the S3 bucket"

// FreeingSpace is the outcome of asking whether a bucket frees what is deleted. The subject is its setting.
var FreeingSpace = outcome.Define(outcome.Activity{
	Code:           "bucket_keeps_versions",
	Summary:        "An S3 bucket{subjects} keeps the old versions of deleted objects, as seen from {nodes}, so it only grows.",
	Next:           "Add a lifecycle rule that expires noncurrent versions, as in docs/operate/storage.md, and allow s3:GetLifecycleConfiguration.",
	PublicSubjects: true,
})

// retry is work that may be failing. Its pause is a tenth of the time so far.
type retry struct {
	err       error
	since, at time.Time
}

func (r *retry) due() bool { return !time.Now().Before(r.at) }

func (r *retry) note(err error, leastPause time.Duration) {
	if err == nil {
		*r = retry{}
		return
	}
	if r.err == nil {
		r.since = time.Now()
	}
	r.err = err
	r.at = time.Now().Add(poll.Pace{Min: leastPause, Max: maxSweepRetry}.After(time.Since(r.since)))
}

// bucketSweeper deletes objects without a row, but only in this cluster's directory: a restored
// cluster may share the bucket with the original. It also finds the rows without an object.
type bucketSweeper struct {
	*Store
	setting   S3Config
	last      fsm.View
	undeleted map[string]bool // objects whose deletion has failed

	listedAt          time.Time
	listing, deleting retry
	versionsDue       time.Time
	wroteVersion      bool // at the last check
}

// bucketDuty runs a bucketSweeper. One step lasts the whole term.
func (s *Store) bucketDuty() leader.Duty {
	return leader.Duty{Name: sweepDuty, Step: func(ctx context.Context) (time.Duration, error) {
		defer s.bucketLoss.Store(nil)
		defer s.host.Outcomes.Report(FreeingSpace, s3Setting.Name, nil)
		w := &bucketSweeper{Store: s, undeleted: map[string]bool{}}
		relist := s.relist
		for ctx.Err() == nil {
			pause := w.step(ctx)
			select {
			case <-relist:
				w.listedAt = time.Time{}
				relist = nil // so that reads cause at most one listing in each pause
			case <-time.After(pause):
				relist = s.relist
			case <-ctx.Done():
			}
		}
		return 0, nil
	}}
}

func (w *bucketSweeper) pause() time.Duration { return cmp.Or(w.SweepEvery, sweepBucketEvery) }

func (w *bucketSweeper) step(ctx context.Context) (pause time.Duration) {
	if setting := s3Setting.Get(w.host.State); setting != w.setting {
		*w = bucketSweeper{Store: w.Store, setting: setting, last: w.last, undeleted: w.undeleted}
		w.host.Outcomes.Report(FreeingSpace, s3Setting.Name, nil)
		w.host.Outcomes.Report(outcome.Background, sweepDuty, nil)
	}
	if w.setting.URL == "" {
		return w.pause()
	}
	lost := w.bucketLoss.Load().count(w.host.State).Chunks > 0
	age := time.Since(w.listedAt)
	list := w.listing.due() && (age > listEvery || lost && age > listLostEvery)
	again := len(w.undeleted) > 0 && w.deleting.due()
	if list || again || fsm.Blobs.Changed(w.last, w.host.State.View()) {
		began := w.host.AgeTime()
		if w.barrier(ctx) != nil {
			return time.Second
		}
		err := w.sweep(ctx, w.host.State.View(), list, began)
		w.host.Outcomes.Report(outcome.Background, sweepDuty, err)
	}
	w.checkVersions(ctx)
	return w.pause()
}

// sweep takes a view that was current at asOf, and returns what is still failing.
func (w *bucketSweeper) sweep(ctx context.Context, view fsm.View, list bool, asOf time.Time) error {
	s3, err := w.openBucket()
	if err != nil {
		return err
	}
	garbage := map[string]bool{}
	for old, now := range fsm.Blobs.Diff(w.last, view) {
		if old.Object != now.Object && old.S3Dir == w.host.ClusterID {
			garbage[old.Object] = true
		}
		delete(w.undeleted, now.Object) // a restore has brought its row back
	}
	w.last = view
	if list {
		err := w.list(ctx, s3, view, asOf, garbage)
		w.note(ctx, &w.listing, err)
	}
	w.remove(ctx, s3, garbage)
	return errors.Join(w.listing.err, w.deleting.err)
}

func (w *bucketSweeper) note(ctx context.Context, work *retry, err error) {
	if err != nil && ctx.Err() == nil {
		w.host.Log.Warn("could not sweep the S3 bucket", "error", err)
	}
	work.note(err, 3*w.pause())
}

// list adds the old objects without a row to garbage, and records the rows without an object.
func (w *bucketSweeper) list(ctx context.Context, s3 *bucket, view fsm.View, asOf time.Time, garbage map[string]bool) error {
	listed := map[string]bool{} // has the object of each row
	for b := range fsm.Blobs.Scan(view, "", "") {
		if b.S3Dir == w.host.ClusterID {
			listed[b.Object] = false
		}
	}
	err := s3.List(ctx, w.keyOf(""), func(key string, written time.Time) {
		const clockSkew = 15 * time.Minute // that S3 tolerates
		object := path.Base(key)
		if _, live := listed[object]; live {
			listed[strings.Clone(object)] = true // without keeping the whole key
		} else if asOf.Sub(written) > orphanAge+clockSkew {
			garbage[object] = true
		}
	})
	if err != nil {
		return err
	}
	loss := &bucketLoss{map[string]fsm.Blob{}}
	for b := range fsm.Blobs.Scan(view, "", "") {
		if b.S3Dir == w.host.ClusterID && !listed[b.Object] {
			loss.rows[b.Object] = b
		}
	}
	w.bucketLoss.Store(loss)
	w.listedAt = time.Now()
	return nil
}

// remove deletes new garbage at once, and what has failed before when that is due.
func (w *bucketSweeper) remove(ctx context.Context, s3 *bucket, garbage map[string]bool) {
	again := w.deleting.due()
	if again {
		maps.Copy(garbage, w.undeleted)
	}
	removed, err := s3.RemoveAll(ctx, func(yield func(string) bool) {
		for object := range garbage { // in another order each time, so that locked objects hide no others
			if !yield(w.keyOf(object)) {
				return
			}
		}
	})
	for _, key := range removed {
		delete(garbage, path.Base(key))
		delete(w.undeleted, path.Base(key))
	}
	for object := range garbage {
		if len(w.undeleted) < maxUndeleted {
			w.undeleted[object] = true
		}
	}
	if err != nil {
		err = fmt.Errorf("%d unused objects are left: %w", len(w.undeleted), err)
	}
	if again || len(w.undeleted) == 0 {
		w.note(ctx, &w.deleting, err)
	}
}

func (w *bucketSweeper) keyOf(object string) string {
	return s3Key(fsm.Blob{S3Dir: w.host.ClusterID, Object: object})
}

func (w *bucketSweeper) checkVersions(ctx context.Context) {
	s3, err := w.openBucket()
	if err != nil || w.listing.err != nil {
		return // the monitor reports a bucket that cannot be used
	}
	wroteVersion := s3.WroteVersion()
	if wroteVersion == w.wroteVersion && time.Now().Before(w.versionsDue) {
		return
	}
	w.wroteVersion = wroteVersion
	err = s3.CheckVersions(ctx, w.keyOf(""))
	w.host.Outcomes.Report(FreeingSpace, s3Setting.Name, err)
	w.versionsDue = time.Now().Add(versionsEvery)
	if err != nil {
		w.versionsDue = time.Now().Add(versionsAgainEvery)
	}
}
