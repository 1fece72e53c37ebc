package bucket

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"holdfast/client/stall"
)

const (
	// The gap between requests doubles when one is throttled, and shrinks by a sixteenth with each
	// that is not. So about one in twelve is repeated while the service is at its limit.
	minGap   = time.Millisecond
	maxGap   = 250 * time.Millisecond
	gapDecay = 16

	maxRetryAfter = 30 * time.Second
	// throttledFor is how long a bucket counts as throttled after the latest sign of it.
	throttledFor = 5 * time.Second
	// throttleTimeout is how long one request is repeated while it is throttled.
	throttleTimeout = time.Minute

	maxErrorBytes = 4096
)

// Pacer is a transport that spaces its requests out while the service throttles them.
type Pacer struct {
	next http.RoundTripper
	turn chan struct{} // held by the request that starts next

	mu        sync.Mutex
	gap       time.Duration
	notBefore time.Time // for the next request
	slowedAt  time.Time // when gap last grew
	calmAt    time.Time // when the bucket stops counting as throttled
}

// NewPacer returns one that sends requests on to next.
func NewPacer(next http.RoundTripper) *Pacer {
	return &Pacer{next: next, turn: make(chan struct{}, 1)}
}

// RoundTrip implements http.RoundTripper.
func (p *Pacer) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := p.wait(req.Context()); err != nil {
		if req.Body != nil {
			_ = req.Body.Close() // as a RoundTripper must
		}
		return nil, err
	}
	began := time.Now()
	resp, err := p.next.RoundTrip(req)
	if err == nil && asksToSlowDown(resp) {
		seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16)
		p.slowDown(began, min(time.Duration(seconds)*time.Second, maxRetryAfter))
	} else {
		p.speedUp()
	}
	return resp, err
}

func (p *Pacer) wait(ctx context.Context) error {
	if p.start() == 0 {
		return nil
	}
	defer stall.Pause(ctx)()
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for pause := p.start(); pause > 0; pause = p.start() {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// start counts a request and returns 0, or returns how long it is too early.
func (p *Pacer) start() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Before(p.notBefore) {
		return p.notBefore.Sub(now)
	}
	p.notBefore = now.Add(p.gap)
	return 0
}

func (p *Pacer) slowDown(began time.Time, retryAfter time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if began.After(p.slowedAt) { // an earlier request says nothing about the current gap
		p.gap = min(max(2*p.gap, minGap), maxGap)
		p.slowedAt = now
	}
	if until := now.Add(max(p.gap, retryAfter)); until.After(p.notBefore) {
		p.notBefore = until
	}
	p.calmAt = p.notBefore.Add(throttledFor)
}

func (p *Pacer) speedUp() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gap -= p.gap / gapDecay
	if p.gap < minGap/2 {
		p.gap = 0
	}
}

// asksToSlowDown leaves the response's body intact.
func asksToSlowDown(resp *http.Response) bool {
	var refusal struct{ Code string }
	if resp.StatusCode == http.StatusServiceUnavailable {
		head, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBytes)) // the caller meets the error too
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(head), resp.Body), resp.Body}
		_ = xml.Unmarshal(head, &refusal) // a proxy's page has no code
	}
	return isThrottling(resp.StatusCode, refusal.Code)
}

// Throttled reports whether the service has asked for fewer requests in the last few seconds.
func (b *Bucket) Throttled() bool {
	b.pacer.mu.Lock()
	defer b.pacer.mu.Unlock()
	return time.Now().Before(b.pacer.calmAt)
}

// persist repeats a request while it is throttled, and classifies its error. The pacer makes the pauses.
func persist(ctx context.Context, request func() error) error {
	began := time.Now()
	for {
		err := classify(request())
		if !IsThrottled(err) || ctx.Err() != nil || time.Since(began) > throttleTimeout {
			return err
		}
	}
}
