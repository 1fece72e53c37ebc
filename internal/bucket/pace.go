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

	"holdfast/internal/lazyregexp"
	"holdfast/internal/stall"
)

const (
	// The gap between requests doubles when one is throttled, and shrinks by a sixteenth with each
	// that is not. So about one in twelve is repeated while the service is at its limit.
	minGap   = time.Millisecond
	maxGap   = 250 * time.Millisecond
	gapDecay = 16

	maxRetryAfter = 30 * time.Second
	// maxWebRetryAfter outlasts the windows of the usual rate limits, but not a wrong header.
	maxWebRetryAfter = 15 * time.Minute
	// maxWebWait is the longest pause that a web pacer makes by itself.
	maxWebWait = time.Second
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
	web  bool          // see NewWebPacer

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

// NewWebPacer is NewPacer for one host of any kind, and for callers that have better things to do
// than wait. Every 503 slows it down, and a long pause fails its requests with a *PausedError.
func NewWebPacer(next http.RoundTripper) *Pacer {
	p := NewPacer(next)
	p.web = true
	return p
}

// PausedError is for a request that was not sent, because its host has asked for a pause.
type PausedError struct{ Until time.Time }

func (e *PausedError) Error() string {
	return "its server limits requests, and asks for none until " + e.Until.UTC().Format("15:04:05 UTC")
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
	limitReply(req.Context(), resp)
	switch {
	case err == nil && p.web && resp.StatusCode == http.StatusServiceUnavailable, err == nil && asksToSlowDown(resp):
		p.slowDown(began, p.pauseAfter(resp.Header))
	default:
		p.speedUp()
	}
	return resp, err
}

// rateLimitReset finds the seconds in a RateLimit header, which Hugging Face sends instead of Retry-After.
var rateLimitReset = lazyregexp.New(`;\s*r=0\s*;\s*t=(\d+)`)

// pauseAfter returns the pause that a throttled response asks for, within bounds.
func (p *Pacer) pauseAfter(response http.Header) time.Duration {
	limit := maxRetryAfter
	if p.web {
		limit = maxWebRetryAfter
	}
	asked := response.Get("Retry-After")
	if reset := rateLimitReset().FindStringSubmatch(response.Get("RateLimit")); asked == "" && reset != nil {
		asked = reset[1]
	}
	if until, err := http.ParseTime(asked); err == nil {
		now, err := http.ParseTime(response.Get("Date")) // the server's clock may differ
		if err != nil {
			now = time.Now()
		}
		return min(until.Sub(now), limit)
	}
	seconds, _ := strconv.ParseUint(asked, 10, 16) // the largest, if there are more
	return min(time.Duration(seconds)*time.Second, limit)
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
		if p.web && pause > maxWebWait {
			return &PausedError{time.Now().Add(pause)}
		}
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
