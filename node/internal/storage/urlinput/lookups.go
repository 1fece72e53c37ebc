package urlinput

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/problem"
)

const (
	// MaxLookups bounds the URLs of one array that are looked up one by one.
	MaxLookups = 10_000
	// lookupTimeout is for one request's part of a spec's or an array's URLs. A client waits a little longer.
	lookupTimeout = 25 * time.Second
	// progressEvery replaces it while a host throttles, so that the user sees progress.
	progressEvery = 5 * time.Second
	// failingFor is how long lookups are repeated while none succeeds, unless their host only throttles.
	failingFor = 3 * time.Second

	parallelLookups = 32 // of one submission
)

var lookupPace = poll.Pace{Min: 500 * time.Millisecond, Max: 2 * time.Second}

// LookUp asks the hosts of some Remotes, several at a time. Its error names the URL. That
// is one of permit's, or has the code client.CodeInvalid unless a later try may succeed.
func (p *Pinner) LookUp(ctx context.Context, remotes []*fsm.Remote) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return (&lookupRun{Pinner: p}).run(ctx, remotes)
}

// lookupRun looks up one list of URLs in one request.
type lookupRun struct {
	*Pinner
	skipEmpty bool // a prefix without objects is left out, not refused

	began       time.Time
	succeededAt atomic.Int64 // the latest, as a time.Duration since began
	interrupted atomic.Pointer[interruption]
}

// interruption is the first lookup that could not be finished, but may be later. No further one starts.
type interruption struct {
	remote *fsm.Remote
	err    error
}

func (l *lookupRun) run(ctx context.Context, remotes []*fsm.Remote) error {
	var wanted []*fsm.Remote
	seen := map[string]bool{}
	for _, r := range remotes {
		if !seen[r.URL] && !l.Has(r.URL) {
			wanted = append(wanted, r)
		}
		seen[r.URL] = true
	}
	l.began = time.Now()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLookups)
	for _, r := range wanted {
		group.Go(func() error { return l.finish(ctx, r) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	found := l.pinsOf(wanted)
	stop := l.interrupted.Load()
	if stop == nil {
		l.submissions.add(l.submissionKey(), found)
		return nil
	}
	goesOn := l.Submission != "" && l.submissions.interrupt(l.submissionKey(), found, isThrottling(stop.err))
	if !goesOn {
		return explain(stop.remote, stop.err)
	}
	return stop.problem(len(found), len(wanted))
}

// finish returns only an error that decides the submission.
func (l *lookupRun) finish(ctx context.Context, r *fsm.Remote) error {
	if err := PermitRead(l.ReadRule, r); err != nil {
		return err
	}
	if known, err := l.recall(r); known || l.interrupted.Load() != nil {
		return err
	}
	err := withoutURL(l.repeat(ctx, r))
	switch {
	case err == nil, l.skipEmpty && errors.Is(err, errNoObjects):
		l.succeededAt.Store(int64(time.Since(l.began)))
		return nil
	case ctx.Err() == nil && !isWorthRepeating(err):
		return explain(r, err)
	}
	l.interrupted.CompareAndSwap(nil, &interruption{r, err})
	return nil
}

// repeat tries a lookup again while its host throttles, or lets others through.
func (l *lookupRun) repeat(ctx context.Context, r *fsm.Remote) error {
	limit := lookupTimeout
	if l.Submission != "" {
		limit = progressEvery
	}
	for first := true; ; first = false {
		err := l.lookUp(ctx, r)
		if err == nil || !isWorthRepeating(err) {
			return err
		}
		elapsed := time.Since(l.began)
		pause := max(lookupPace.After(elapsed), pauseOf(err))
		isDown := !isThrottling(err) && elapsed-time.Duration(l.succeededAt.Load()) > failingFor
		isLate := elapsed+pause > limit
		if pause > limit || !first && (isDown || isLate) || l.interrupted.Load() != nil {
			return err
		}
		if ended := (poll.Pace{Min: pause}).Sleep(ctx, 0); ended != nil {
			return err
		}
	}
}

func isWorthRepeating(err error) bool {
	dns, _ := errors.AsType[*net.DNSError](err)
	isMistake := dns != nil && dns.IsNotFound || errors.As(err, new(*tls.CertificateVerificationError))
	return !isMistake && !isFinal(err) && !isProblem(err) && !isOverload(err)
}

func isThrottling(err error) bool {
	return errors.Is(err, statusError(http.StatusTooManyRequests)) || errors.As(err, new(*s3.PausedError)) || s3.IsThrottled(err)
}

// problem has the status 429, so that clients repeat the request.
func (i *interruption) problem(found, wanted int) *problem.Error {
	p := problem.New(client.CodeSourceFailed, "%d of %d are done", found, wanted)
	if !errors.Is(i.err, context.DeadlineExceeded) {
		p = problem.New(client.CodeSourceFailed, "%s, and %s waits: %.300v", p.Detail, describe(i.remote, ""), i.err)
	}
	p.Title = "The URLs are still being looked up"
	p.RetryAfter = pauseOf(i.err)
	return p.WithStatus(http.StatusTooManyRequests).WithReason(client.ReasonLookingUp)
}
