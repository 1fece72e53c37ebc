package fault

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"holdfast/chaos/internal/outside"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/bucket/buckettest"
)

// labBucket is the bucket of the setting storage.s3.
type labBucket struct {
	objects buckettest.Bucket
	gate    outside.Gate

	mu             sync.Mutex // held while the cluster is told of it; taken before Lab.mu
	url, accessKey string     // empty until it is in use
}

// HasBucket reports whether the cluster stores its files in the lab's bucket.
func (l *Lab) HasBucket() bool { return l.bucketKey() != "" }

// DelayBucket makes each of the bucket's responses late, until the rule is removed.
func (l *Lab) DelayBucket(by time.Duration) *outside.Active {
	return l.bucket.gate.Set(outside.Rule{Delay: by})
}

func (l *Lab) bucketKey() string {
	l.bucket.mu.Lock()
	defer l.bucket.mu.Unlock()
	return l.bucket.accessKey
}

// useBucket makes the cluster store new files in the lab's bucket, under a new access key.
func (l *Lab) useBucket(ctx context.Context) error {
	b := &l.bucket
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.url == "" {
		b.gate.Service = &b.objects
		addr, err := l.Serve(&b.gate)
		if err != nil {
			return err
		}
		b.url = "http://" + addr
	}
	b.accessKey = rand.Text()
	return l.asAdmin(func(cl *client.Client) error { return outside.UseBucket(ctx, cl, b.url, b.accessKey) })
}

func uploadSomething(ctx context.Context, cl *client.Client) error {
	_, err := cl.Upload(ctx, nil, blob.Bytes([]byte(rand.Text())))
	return err
}

func bucketFault(s *Strike) actions {
	f := serviceFault{use: uploadSomething}
	if s.Step.Fault == "bucket-password" {
		f.mend = s.lab.useBucket
	}
	f.set = func(ctx context.Context) (*outside.Active, error) {
		if !s.lab.HasBucket() {
			if err := s.lab.useBucket(ctx); err != nil {
				return nil, fmt.Errorf("give the cluster a bucket: %w", err)
			}
		}
		return s.lab.bucket.gate.Set(s.bucketRule()), nil
	}
	return f.actions(s)
}

func (s *Strike) bucketRule() outside.Rule {
	switch s.Step.Fault {
	case "bucket-slow":
		return outside.Rule{Delay: s.Step.With.Duration("by")}
	case "bucket-throttle":
		limit := rate.NewLimiter(rate.Limit(s.Step.With.Count("rate")), 1)
		return outside.Rule{
			Match:  func(*http.Request) bool { return !limit.Allow() },
			Refuse: buckettest.Refuse(http.StatusServiceUnavailable, "SlowDown"),
		}
	case "bucket-password":
		expired := s.lab.bucketKey()
		return outside.Rule{
			Match:  func(r *http.Request) bool { return buckettest.SignedBy(r, expired) },
			Refuse: buckettest.Refuse(http.StatusForbidden, "InvalidAccessKeyId"),
		}
	}
	return outside.Rule{Refuse: buckettest.Refuse(http.StatusInternalServerError, "InternalError")}
}
