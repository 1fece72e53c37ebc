package blobs

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
)

const (
	// Requests cost money, so a working bucket is probed seldom unless a write fails.
	probeEvery        = 15 * time.Second
	probeFailingEvery = 3 * time.Second
	probeTimeout      = 10 * time.Second
	slowProbe         = 2 * time.Second // to respond to a request for no data
	probePoll         = time.Second     // so that a changed setting is tried at once

	// bucketAlarmAfter lets a second probe confirm a failure before it raises an event.
	bucketAlarmAfter = probeFailingEvery
	// probeObject cannot be the name of a chunk, which is random and longer.
	probeObject = "probe"
)

// UsingBucket is the outcome of a server's probes of the bucket of storage.s3.
var UsingBucket = outcome.Define(outcome.Activity{
	Code:     "bucket_failing",
	Summary:  "The S3 bucket for stored files cannot be used from {nodes}. Uploads, outputs and workspace saves fail.",
	Next:     "Check the S3 service, then the address and credentials in 'holdfast settings get storage.s3'.",
	Critical: true,
	OwnEvent: true,
})

var (
	bucketThrottling = outcome.Define(outcome.Activity{
		Code:    "bucket_throttling",
		Summary: "The S3 bucket is throttling requests from {nodes}. Uploads, inputs, outputs and workspace saves go on more slowly.",
		Next:    "Nothing is lost. If this lasts, raise the service's limit on requests, or find what else uses the bucket.",
		After:   8 * time.Second, // outlasts what one refusal causes
	})
	bucketSlow = outcome.Define(outcome.Activity{
		Code:    "bucket_slow",
		Summary: "The S3 bucket takes seconds to respond to {nodes}. Uploads, inputs, outputs and workspace saves wait for it.",
		Next:    "Check the S3 service, and the network between it and the servers.",
		After:   probeFailingEvery,
	})
)

// BucketMonitor is what one server knows of the bucket.
type BucketMonitor struct {
	store *Store
	host  *feature.Host

	failing, slow bool // at the last probe; only run uses them
}

// Monitor gives access to a server's BucketMonitor.
var Monitor = feature.Define(func(h *feature.Host) (*BucketMonitor, error) {
	m := &BucketMonitor{store: Feature.Of(h), host: h}
	h.Go(m.run)
	return m, nil
})

// Usage counts the chunks in S3. It returns nil if the cluster does not use S3.
func (m *BucketMonitor) Usage() *client.BucketStatus {
	stored := m.store.counts().inBucket
	if stored.Chunks == 0 && s3Setting.Get(m.host.State).URL == "" {
		return nil
	}
	return &client.BucketStatus{Chunks: stored.Chunks, Bytes: stored.Bytes}
}

// run probes the bucket, and reports when it fails and when it works again.
func (m *BucketMonitor) run(ctx context.Context) {
	var probed S3Config
	var probedAt time.Time
	outage := alarm{after: bucketAlarmAfter}
	for {
		select {
		case <-time.After(probePoll):
		case <-ctx.Done():
			return
		}
		throttled := m.reportThrottling()
		pause := probeEvery
		if m.failing || m.slow || throttled {
			pause = probeFailingEvery
		} else if m.store.writeFailed.Load() {
			pause = 0
		}
		setting := s3Setting.Get(m.host.State)
		if setting == probed && time.Since(probedAt) < pause {
			continue
		}
		err := m.timeProbe(ctx, setting)
		if ctx.Err() != nil {
			return
		}
		probed = setting
		probedAt = time.Now()
		m.recordProbe(err)
		if outage.ring(err != nil, probedAt) {
			m.store.emit("storage.unreachable", client.SeverityWarning, "the bucket of the setting storage.s3: "+err.Error())
		}
	}
}

func (m *BucketMonitor) throttled() bool {
	b := m.store.bucket.Load()
	return b != nil && b.Throttled()
}

func (m *BucketMonitor) reportThrottling() (throttled bool) {
	var err error
	if m.throttled() {
		err = s3.ErrThrottled
	}
	m.host.Outcomes.Report(bucketThrottling, "", err)
	return err != nil
}

// timeProbe reports a slow bucket, and returns the error of one that fails. A throttled one is neither.
func (m *BucketMonitor) timeProbe(ctx context.Context, setting S3Config) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	began := time.Now()
	err := m.probeBucket(ctx, setting)
	took := time.Since(began)
	throttled := m.throttled()
	if s3.IsThrottled(err) || throttled && ctx.Err() != nil {
		err = nil
	}
	var slowness error
	m.slow = err == nil && !throttled && took > slowProbe
	if m.slow {
		slowness = fmt.Errorf("%s took %v to respond", setting.URL, took.Round(100*time.Millisecond))
	}
	m.host.Outcomes.Report(bucketSlow, "", slowness)
	return err
}

// probeBucket reads, which needs the service, the credentials and the bucket. Only
// after a failed write does it write, because a bucket may keep every version.
func (m *BucketMonitor) probeBucket(ctx context.Context, setting S3Config) error {
	if setting.URL == "" {
		m.store.writeFailed.Store(false)
		return nil
	}
	b, err := m.store.openBucket()
	if err != nil {
		return err
	}
	probe := fsm.Blob{S3Dir: m.host.ClusterID, Object: probeObject}
	err = b.Check(ctx, s3Key(probe))
	if request, ok := errors.AsType[*url.Error](err); ok { // its URL would bury the cause
		return fmt.Errorf("%s: %w", setting.URL, request.Err)
	}
	if err != nil {
		return err
	}
	if !m.store.writeFailed.Swap(false) {
		return nil
	}
	if err := m.store.putS3(ctx, probe, []byte(probeObject)); err != nil {
		return err
	}
	_ = b.remove(ctx, probe) // otherwise the sweep deletes it
	return nil
}

func (m *BucketMonitor) recordProbe(err error) {
	switch {
	case err == nil && m.failing:
		m.host.Log.Info("the S3 bucket works again")
	case err != nil && !m.failing:
		m.host.Log.Warn("the S3 bucket cannot be used", "error", err)
	}
	m.failing = err != nil
	m.host.Outcomes.Report(UsingBucket, "", err)
}
