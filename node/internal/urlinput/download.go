package urlinput

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	s3 "holdfast/client/bucket"
	"holdfast/client/poll"
	"holdfast/client/stall"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/outcome"
	"holdfast/node/internal/transfer"
	"holdfast/node/worker"
)

const (
	rangeBytes     = 8 << 20 // what Amazon's own clients use
	parallelRanges = 8

	stallTimeout = time.Minute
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

	// Listing has the content of Input.Blob, for a prefix.
	Listing io.Reader
	// Reserve, if set, is asked before a prefix's files and directories are created.
	Reserve func(inodes int64) error
	// Sign is Service.Sign on a server. It is called from several goroutines.
	Sign func(ctx context.Context, names []string) ([]string, error)
}

// Download writes the pinned version of an input, and says in the attempt's status how far it
// is, or what it waits for. A fault that lasts ends it with an *attempt.Outage.
func Download(ctx context.Context, a *attempt.Attempt, t Target) error {
	transport := newTransport(a.Host.Outbound)
	defer transport.CloseIdleConnections()
	host := t.Remote.Access[0].Host
	subject := fmt.Sprintf("%s for %s", host, fsm.NamespaceName(a.Spec.Shape.Namespace))

	var failure atomic.Pointer[error]
	d := newDownload(t, transport, a.Depend(client.WaitURL, host), func(err error) {
		failure.Store(&err)
		a.Host.Outcomes.Report(waitingForInputs, subject, err)
	})
	defer a.Show(func(s *attempt.Status) {
		s.Wait(client.WaitFetching, host, fmt.Sprintf("downloading %s: %s", describe(t.Remote, ""), &d.progress))
		if err := failure.Load(); err != nil && *err != nil {
			s.Wait(client.WaitURL, host, fmt.Sprintf("%s; it waits, because %v", s.Waiting, *err))
		}
	})()
	return d.run(ctx)
}

type download struct {
	Target
	client   *http.Client
	requests chan struct{} // holds a token for each that is under way
	progress transfer.Progress
	report   func(error) // gets the result of each request that can be repeated
	host     *attempt.Dependency
}

func newDownload(t Target, transport http.RoundTripper, host *attempt.Dependency, report func(error)) *download {
	d := &download{Target: t, requests: make(chan struct{}, parallelRanges), report: report, host: host}
	d.progress.Total = t.Remote.Size
	d.client = newClient(s3.NewPacer(transport), func(req *http.Request) error {
		host, err := httpsHost(req)
		if err == nil && !slices.Contains(t.Remote.Access, fsm.RemoteAccess{Host: host}) { // never for a bucket
			return refuse("it now leads to %s, which the policy was not asked about: submit the task again", host)
		}
		return err
	})
	return d
}

func (d *download) run(ctx context.Context) error {
	objects := []object{{Size: d.Remote.Size, Version: d.Remote.Version}}
	if d.Remote.SHA256 != "" && !isETag(d.Remote.Version) {
		objects[0].Version = "" // the same content may get a new time, so the digest decides
	}
	if IsPrefix(d.Remote) {
		var err error
		if objects, err = d.readListing(); err != nil {
			return err
		}
	}
	files, ctx := errgroup.WithContext(ctx)
	files.SetLimit(parallelRanges)
	for some := range slices.Chunk(objects, maxLinks) {
		links := d.firstLinks(ctx, some)
		for i, o := range some {
			if ctx.Err() != nil {
				return cmp.Or(files.Wait(), ctx.Err())
			}
			f, err := d.create(o)
			if err != nil {
				return cmp.Or(files.Wait(), err)
			}
			files.Go(func() error { return d.fill(ctx, f, o, links[i]) })
		}
	}
	return files.Wait()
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

// firstLinks signs for many objects at once. After a failure they are "", and each asks again.
func (d *download) firstLinks(ctx context.Context, objects []object) []string {
	names := make([]string, len(objects))
	for i, o := range objects {
		names[i] = o.Name
	}
	links, err := d.links(ctx, names)
	if err != nil {
		return make([]string, len(objects))
	}
	return links
}

func (d *download) links(ctx context.Context, names []string) ([]string, error) {
	if !IsS3(d.Remote) {
		return []string{d.Remote.URL}, nil
	}
	links, err := d.Sign(ctx, names)
	if errors.As(err, new(*worker.SpecError)) {
		return nil, refusal{err}
	}
	return links, err
}

func (d *download) create(o object) (*os.File, error) {
	name := path.Join(d.Name, o.Name)
	if err := blob.MakeDirs(d.Root, path.Dir(name)); err != nil {
		return nil, err
	}
	if d.Replace {
		_ = d.Root.Remove(name) // if it stays, the next call says so
	}
	return d.Root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// fill writes an object into its new file, and closes that. It removes a file that it cannot complete.
func (d *download) fill(ctx context.Context, f *os.File, o object, link string) error {
	step := int64(rangeBytes)
	if !d.Remote.Ranges {
		step = o.Size
	}
	ranges, rangeCtx := errgroup.WithContext(ctx)
	ranges.SetLimit(parallelRanges)
	for start := int64(0); start < o.Size && rangeCtx.Err() == nil; start += step {
		r := &byteRange{object: o, link: link, file: f, next: start, end: min(start+step, o.Size), of: d}
		ranges.Go(func() error { return d.fetch(rangeCtx, r) })
	}
	err := cmp.Or(ranges.Wait(), ctx.Err())
	if err == nil {
		err = d.complete(ctx, f, o)
	}
	name := path.Join(d.Name, o.Name)
	if err = cmp.Or(err, f.Close()); err != nil {
		_ = d.Root.Remove(name) // a workspace would keep it
		return fmt.Errorf("%s: %w", describe(d.Remote, o.Name), err)
	}
	return d.Root.Chtimes(name, time.Time{}, d.ModTime)
}

func (d *download) complete(ctx context.Context, f *os.File, o object) error {
	if want := d.Remote.SHA256; want != "" {
		sum := sha256.New()
		for offset := int64(0); offset < o.Size; offset += rangeBytes {
			if _, err := io.Copy(sum, io.NewSectionReader(f, offset, rangeBytes)); err != nil || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
		}
		if got := hex.EncodeToString(sum.Sum(nil)); got != want {
			return fmt.Errorf("its SHA-256 is %s, not %s", got, want)
		}
	}
	return f.Chmod(fs.FileMode(cmp.Or(d.Mode, 0o644)))
}

// byteRange is a part of an object that has yet to be written.
type byteRange struct {
	object
	link      string // "" if it needs a new one
	file      *os.File
	next, end int64
	of        *download
}

func (r *byteRange) Write(p []byte) (int, error) {
	n, err := r.file.WriteAt(p, r.next)
	r.next += int64(n)
	r.of.progress.Add(int64(n))
	r.of.host.Progress()
	return n, err
}

// fetch completes a range. After a fault it goes on where it was.
func (d *download) fetch(ctx context.Context, r *byteRange) error {
	select {
	case d.requests <- struct{}{}:
		defer func() { <-d.requests }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for advanced := time.Now(); ; {
		before := r.next
		err := withoutURL(d.request(ctx, r))
		if isFinal(err) || errors.As(err, new(*fs.PathError)) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		d.report(err)
		if err == nil {
			return nil
		}
		if d.host.Overdue(0) {
			return d.host.GiveUp(fmt.Sprintf("it waits for its input %s: %v", describe(d.Remote, r.Name), err))
		}
		if r.next > before {
			advanced = time.Now()
		}
		r.link = "" // it or its key may have expired
		if err := retryPace.Sleep(ctx, time.Since(advanced)); err != nil {
			return err
		}
	}
}

func (d *download) request(ctx context.Context, r *byteRange) error {
	if r.link == "" {
		links, err := d.links(ctx, []string{r.Name})
		if err != nil {
			return err
		}
		r.link = links[0]
	}
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.link, nil)
	if err != nil {
		return refusal{withoutURL(err)}
	}
	if d.Remote.Ranges {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", r.next, r.end-1))
	}
	if isETag(r.Version) {
		req.Header.Set("If-Match", r.Version)
	} else if r.Version != "" {
		req.Header.Set("If-Unmodified-Since", r.Version)
	}
	resp, err := d.client.Do(req)
	if err != nil {
		return stall.Explain(ctx, withoutURL(err))
	}
	defer resp.Body.Close()
	if err := d.checkResponse(resp, r); err != nil {
		return err
	}
	body := stall.Reader(ctx, resp.Body)
	if resp.StatusCode == http.StatusOK { // the whole object
		_, err = io.CopyN(io.Discard, body, r.next)
	}
	if err == nil {
		_, err = io.CopyN(r, body, r.end-r.next)
	}
	return stall.Explain(ctx, err)
}

var errChanged = refuse("it has changed or been deleted since the task was submitted: submit it again for the current version")

// checkResponse does not rely on the server to honour a request's conditions.
func (d *download) checkResponse(resp *http.Response, r *byteRange) error {
	sameBytes := resp.ContentLength == r.Size
	switch status := resp.StatusCode; status {
	case http.StatusOK:
	case http.StatusPartialContent:
		sent := resp.Header.Get("Content-Range")
		sameBytes = sent == fmt.Sprintf("bytes %d-%d/%d", r.next, r.end-1, r.Size)
	case http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable, http.StatusNotFound, http.StatusGone:
		return errChanged
	default:
		if mayPass(status) {
			return statusError(resp)
		}
		if IsS3(d.Remote) {
			return bucketRefusal(resp, d.Remote.Access[0])
		}
		return refusal{statusError(resp)}
	}
	version := resp.Header.Get("Last-Modified")
	if isETag(r.Version) {
		version = resp.Header.Get("ETag")
	}
	sameVersion := r.Version == "" || strings.Trim(version, `"`) == strings.Trim(r.Version, `"`)
	if !sameBytes || !sameVersion {
		return errChanged
	}
	return nil
}

// bucketRefusal explains a response that a new key will probably fix. It shows only the
// error's code, because the rest may repeat the signed link.
func bucketRefusal(resp *http.Response, access fsm.RemoteAccess) error {
	var body struct{ Code string }
	_ = xml.NewDecoder(io.LimitReader(resp.Body, 16<<10)).Decode(&body) // the status is enough
	if body.Code == "InvalidObjectState" {
		return refuse("it is in an archival storage class: restore it first")
	}
	return fmt.Errorf("%w (%.40q): check the key in secret %q", statusError(resp), body.Code, access.Secret)
}
