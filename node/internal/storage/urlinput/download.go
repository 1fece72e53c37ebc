package urlinput

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/transfer"
)

const (
	parallelRanges = 8

	// A round leaves a span after so many requests that brought nothing, and ends once it has left so many objects.
	triesInRound, failuresInRound = 3, 32
)

var retryPace = poll.Pace{Min: 200 * time.Millisecond, Max: 10 * time.Second}

var waitingForInputs = outcome.Define(outcome.Activity{
	Code:    "inputs_waiting",
	Summary: "Tasks wait, because {nodes} cannot download their inputs from a host{subjects}.",
	Next:    "Fix the cause, such as an expired key of a bucket; the downloads then go on by themselves. 'holdfast get TASK' says what fails.",
	After:   attempt.OutageGrace / 2,
	Expiry:  time.Minute, // its tasks may have been cancelled
})

// Target is an input that is to be written into a directory.
type Target struct {
	fsm.Input
	Root    *os.Root
	Replace bool      // overwrite files
	ModTime time.Time // of a single file, unless zero

	// Key, if set, lets Hosts.Describe find the download, for the attempts that wait for it.
	Key string
	// Partial, if set, has what earlier downloads have written to Root, and gets what this one
	// adds. Without it, a download that fails removes its unfinished files.
	Partial *Partial

	// Listing has the content of Input.Blob, for a prefix.
	Listing io.Reader
	// Reserve, if set, is asked before a prefix's files and directories are created.
	Reserve func(inodes int64) error
	// MaxBytes bounds a file of UnknownSize. Grow, if set, is asked before it takes so many bytes more.
	MaxBytes int64
	Grow     func(bytes int64) error

	// These call the Service's methods on a server, from several goroutines. A *worker.SpecError
	// is final. A bucket needs only Sign, and then gets no earlier versions.
	Sign           func(ctx context.Context, names []string) ([]string, error)
	SignVersion    func(ctx context.Context, name, etag string) (string, error)
	Token          func(ctx context.Context) (string, error)
	PermitRedirect func(ctx context.Context, host string) error
}

// Download writes the pinned version of an input, and says in the attempt's status how far it
// is, or what it waits for. A fault that lasts ends it with an *attempt.Outage.
func Download(ctx context.Context, a *attempt.Attempt, t Target) error {
	hosts := HostsFeature.Of(a.Host)
	transport := pacedTransport{hosts: hosts, namespace: fsm.NamespaceName(a.Spec.Shape.Namespace)}
	if IsS3(t.Remote) {
		transport.bucket, _ = splitS3(t.Remote.URL)
	}
	host := t.Remote.Access[0].Host
	subject := fmt.Sprintf("%s for %s", host, transport.namespace)
	d := newDownload(t, transport, a.Depend(client.WaitURL, host), func(err error) {
		a.Host.Outcomes.Report(waitingForInputs, subject, err)
	})
	defer a.Show(d.describe)()
	if t.Key != "" {
		hosts.downloads.Store(t.Key, d)
		defer hosts.downloads.CompareAndDelete(t.Key, d)
	}
	return d.run(ctx)
}

type download struct {
	Target
	keeps     bool // its Partial outlasts it
	transport http.RoundTripper
	host      *attempt.Dependency
	requests  chan struct{} // holds a token for each that is under way
	permitted sync.Map      // the hosts to which it may be redirected
	granted   int64         // by Grow; a file without a size has one writer

	failure  atomic.Pointer[error]
	outcomes func(error)
}

// newDownload gives outcomes the result of each request that can be repeated.
func newDownload(t Target, transport http.RoundTripper, host *attempt.Dependency, outcomes func(error)) *download {
	d := &download{Target: t, keeps: t.Partial != nil, transport: transport, host: host, requests: make(chan struct{}, parallelRanges), outcomes: outcomes}
	d.Partial = cmp.Or(t.Partial, new(Partial))
	for _, access := range t.Remote.Access {
		d.permitted.Store(access.Host, true)
	}
	return d
}

func (d *download) report(err error) {
	d.failure.Store(&err)
	d.outcomes(err)
}

func (d *download) describe(s *attempt.Status) {
	progress := transfer.Progress{Total: d.Remote.Size}
	progress.Add(d.Partial.Bytes())
	amount := progress.String()
	if d.Remote.Size == UnknownSize {
		amount = fmt.Sprintf("%.1f MiB so far", float64(d.Partial.Bytes())/(1<<20))
	}
	host := d.Remote.Access[0].Host
	s.Wait(client.WaitFetching, host, fmt.Sprintf("downloading %s: %s", describe(d.Remote, ""), amount))
	if err := d.failure.Load(); err != nil && *err != nil {
		s.Wait(client.WaitURL, host, fmt.Sprintf("%s; it waits for %v", s.Waiting, *err))
	}
}

func (d *download) run(ctx context.Context) error {
	objects := []object{{Size: d.Remote.Size, Version: d.Remote.Version}}
	if d.Remote.SHA256 != "" && !IsS3(d.Remote) {
		objects[0].Version = "" // the same content may get a new time or ETag, so the digest decides
	}
	if IsPrefix(d.Remote) {
		var err error
		if objects, err = d.readListing(); err != nil {
			return err
		}
	}
	err := d.runRounds(ctx, objects)
	if err != nil && !d.keeps {
		d.removeUnfinished(objects)
	}
	return err
}

func (d *download) readListing() (objects []object, _ error) {
	listing, err := io.ReadAll(d.Listing)
	if err == nil {
		err = json.Unmarshal(listing, &objects)
	}
	if err != nil || d.Reserve == nil {
		return objects, err
	}
	dirs := map[string]bool{}
	for _, o := range objects {
		for dir := path.Dir(o.Name); !dirs[dir]; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	return objects, d.Reserve(int64(len(objects) + len(dirs)))
}

func (d *download) runRounds(ctx context.Context, objects []object) error {
	for advanced := time.Now(); ; {
		before := d.Partial.Bytes()
		r := &round{download: d}
		if err := r.run(ctx, objects); err != nil || r.failure == nil {
			return err
		}
		d.report(r.failure)
		asked := pauseOf(r.failure)
		if d.host.Overdue(asked) {
			return d.host.GiveUp(fmt.Sprintf("it waits for its input %v", r.failure))
		}
		if d.Partial.Bytes() > before {
			advanced = time.Now()
		}
		pace := poll.Pace{Min: max(retryPace.Min, asked), Max: retryPace.Max}
		if err := pace.Sleep(ctx, time.Since(advanced)); err != nil {
			return err
		}
	}
}

// round tries to complete each missing object. One that fails holds up no other, and interrupts none.
type round struct {
	*download

	mu       sync.Mutex
	failure  error // the first, or one that asks for a pause
	failures int
	stopped  bool // no further request starts; failure is set
}

// fail records a fault that may pass. It names its object.
func (r *round) fail(err error) {
	paused := pauseOf(err) > 0
	overdue := r.host.Overdue(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure == nil || paused {
		r.failure = err
	}
	r.failures++
	r.stopped = r.stopped || paused || overdue || r.failures >= failuresInRound
}

func (r *round) stop(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failure = cmp.Or(r.failure, err)
	r.stopped = true
}

func (r *round) isStopped() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stopped
}

// run returns only an error that ends the download.
func (r *round) run(ctx context.Context, objects []object) error {
	files, filesCtx := errgroup.WithContext(ctx)
	files.SetLimit(parallelRanges)
	err := r.startAll(filesCtx, files, objects)
	return cmp.Or(files.Wait(), ctx.Err(), err)
}

func (r *round) startAll(ctx context.Context, files *errgroup.Group, objects []object) error {
	for some := range slices.Chunk(r.Partial.missing(len(objects)), maxLinks) {
		names := make([]string, len(some))
		for i, index := range some {
			names[i] = objects[index].Name
		}
		links, err := r.links(ctx, names)
		if err != nil {
			err = r.naming(objects[some[0]], err)
			if isFinal(err) {
				return err
			}
			r.stop(err)
		}
		for i, index := range some {
			if ctx.Err() != nil || r.isStopped() {
				return nil
			}
			f, err := r.open(index, objects[index])
			if err != nil {
				return err
			}
			files.Go(func() error { return r.naming(f.object, r.fill(ctx, f, links[i])) })
		}
	}
	return nil
}

func (d *download) naming(o object, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", describe(d.Remote, o.Name), err)
}

// fill writes what it can of an object, and closes its file.
func (r *round) fill(ctx context.Context, f *file, link string) error {
	ranges, rangeCtx := errgroup.WithContext(ctx)
	for i := range f.spans {
		if f.spans[i].missing() {
			part := &reading{span: &f.spans[i], file: f, version: f.Version, link: link, of: r.download}
			ranges.Go(func() error { return r.fetch(rangeCtx, part) })
		}
	}
	err := ranges.Wait()
	if err == nil && !slices.ContainsFunc(f.spans, span.missing) {
		err = r.finish(ctx, f)
	}
	return cmp.Or(err, f.Close())
}

// fetch completes a span, or leaves it to the next round. After a fault it goes on where it was.
func (r *round) fetch(ctx context.Context, part *reading) error {
	select {
	case r.requests <- struct{}{}:
		defer func() { <-r.requests }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for fruitless := 0; part.missing() && !r.isStopped(); {
		before := part.next
		err := r.request(ctx, part)
		if isFinal(err) || errors.As(err, new(diskError)) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err == nil {
			continue
		}
		err = r.naming(part.file.object, err)
		r.report(err)
		fruitless++
		if part.next > before {
			fruitless = 0
		}
		if fruitless == triesInRound || pauseOf(err) > 0 || r.host.Overdue(0) {
			r.fail(err)
			return nil
		}
		part.link = "" // it or its key may have expired
		if err := retryPace.Sleep(ctx, 0); err != nil {
			return err
		}
	}
	return nil
}
