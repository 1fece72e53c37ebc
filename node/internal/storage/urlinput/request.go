package urlinput

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/worker"
)

const (
	stallTimeout = time.Minute

	// A file without a size doubles its disk space, by steps within these bounds.
	minGrowth, maxGrowth = 1 << 20, 64 << 20
)

var errChanged = refuse("it has changed or been deleted since the task was submitted: submit it again for the current version")

// reading is a span while a round fetches it.
type reading struct {
	*span
	file *file
	of   *download

	version     string // that a response must have, or ""
	link        string // "" if it needs a new one
	overwritten bool   // a bucket's current version is another
	encoded     bool   // a bucket sends its stored bytes only if it is asked for gzip
}

// diskError is a fault of the node, not of the host.
type diskError struct{ error }

func (e diskError) Unwrap() error { return e.error }

func (r *reading) Write(p []byte) (int, error) {
	if r.end == openEnd {
		if err := r.of.growTo(r.next + int64(len(p))); err != nil {
			return 0, err
		}
	}
	n, err := r.file.WriteAt(p, r.next)
	r.next += int64(n)
	r.of.Partial.bytes.Add(int64(n))
	r.of.host.Progress()
	if err != nil {
		return n, diskError{err}
	}
	return n, nil
}

func (d *download) growTo(size int64) error {
	if size > d.MaxBytes {
		return refuse("it is larger than the %s that the task can hold: see --disk (disk_bytes) and the setting storage.max_disk", units.FormatSize(d.MaxBytes))
	}
	if size <= d.granted || d.Grow == nil {
		return nil
	}
	step := max(size-d.granted, min(max(d.granted, minGrowth), maxGrowth))
	if err := d.Grow(step); err != nil {
		return diskError{err}
	}
	d.granted += step
	return nil
}

// fromServer marks a server's refusal as final.
func fromServer(err error) error {
	if errors.As(err, new(*worker.SpecError)) {
		return refusal{err}
	}
	return err
}

func (d *download) links(ctx context.Context, names []string) ([]string, error) {
	if !IsS3(d.Remote) {
		return []string{d.Remote.URL}, nil
	}
	links, err := d.Sign(ctx, names)
	return links, fromServer(err)
}

// newLink returns one to the submitted version. If that is gone, a digest may still match the current one.
func (d *download) newLink(ctx context.Context, r *reading) (string, error) {
	if r.overwritten && r.version != "" {
		link, err := d.versionLink(ctx, r)
		if !isFinal(err) || d.Remote.SHA256 == "" {
			return link, err
		}
		r.version = ""
	}
	links, err := d.links(ctx, []string{r.file.object.Name})
	if err != nil {
		return "", err
	}
	return links[0], nil
}

func (d *download) versionLink(ctx context.Context, r *reading) (string, error) {
	if d.SignVersion == nil {
		return "", errChanged
	}
	link, err := d.SignVersion(ctx, r.file.object.Name, r.version)
	if isFinal(fromServer(err)) {
		return "", fmt.Errorf("%w (%v)", errChanged, err)
	}
	return link, err
}

// token returns the one to send, or "" if the input needs none.
func (d *download) token(ctx context.Context) (string, error) {
	if !usesToken(d.Remote) {
		return "", nil
	}
	token, err := d.Token(ctx)
	if token == "" {
		return "", cmp.Or(fromServer(err), dailyLimitError(d.Remote.Access[0]))
	}
	d.Partial.addToken(token)
	return token, nil
}

// admit asks the policy about a redirect's host, unless the lookup has met that too.
func (d *download) admit(ctx context.Context, host string) error {
	if IsS3(d.Remote) {
		return refuse("the bucket redirects to %s: check the endpoint and the region of secret %q", host, d.Remote.Access[0].Secret)
	}
	if _, known := d.permitted.Load(host); known {
		return nil
	}
	defer stall.Pause(ctx)()
	if err := fromServer(d.PermitRedirect(ctx, host)); err != nil {
		return fmt.Errorf("it now leads to %s: %w", host, err)
	}
	d.permitted.Store(host, true)
	return nil
}

// request gets the rest of a span. Without an error, it has written some of it or learned how to ask.
func (d *download) request(ctx context.Context, r *reading) error {
	var err error
	if r.link == "" {
		if r.link, err = d.newLink(ctx, r); err != nil {
			return err
		}
	}
	token, err := d.token(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	req, err := d.newRequest(ctx, r)
	if err != nil {
		return err
	}
	resp, err := send(d.transport, req, token, func(host string) error { return d.admit(ctx, host) })
	if err != nil {
		return stall.Explain(ctx, err)
	}
	defer resp.Body.Close()
	if IsS3(d.Remote) && s3.IsObjectDecoded(resp.Header) {
		if r.encoded {
			return refuse("the bucket sends it only decoded: name it by its https:// URL, or store it without Content-Encoding")
		}
		r.encoded = true
		return nil
	}
	end, err := d.checkResponse(resp, r)
	switch changed := errors.Is(err, errChanged); {
	case changed && IsS3(d.Remote) && !r.overwritten:
		r.overwritten, r.link = true, ""
		return nil
	case changed && !IsS3(d.Remote) && d.Remote.SHA256 == "":
		return fmt.Errorf("%w (if only its time or ETag varies, add %sDIGEST to the URL)", err, digestMark)
	case err != nil:
		return err
	}
	d.report(nil)
	return stall.Explain(ctx, r.copyFrom(stall.Reader(ctx, resp.Body), resp, end))
}

func (d *download) newRequest(ctx context.Context, r *reading) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.link, nil)
	if err != nil {
		return nil, refusal{withoutURL(err)}
	}
	if d.Remote.Ranges {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", r.next, r.end-1))
	}
	if r.encoded {
		req.Header.Set("Accept-Encoding", "gzip")
	}
	switch {
	case r.overwritten: // the link names the version, and SeaweedFS would compare a condition with the current one
	case isETag(r.version):
		req.Header.Set("If-Match", r.version)
	case r.version != "":
		req.Header.Set("If-Unmodified-Since", r.version)
	}
	return req, nil
}

// checkResponse returns where the useful content ends. It does not rely on the server to honour a request's conditions.
func (d *download) checkResponse(resp *http.Response, r *reading) (end int64, _ error) {
	end, size := r.end, r.file.Size
	sameSize := size == UnknownSize || resp.ContentLength < 0 || resp.ContentLength == size
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusPartialContent:
		sent, ok := rangeOf(resp)
		sameSize = ok && sent.total == size
		if sameSize && sent.first != r.next {
			return 0, refuse("its server sends another range than it was asked for")
		}
		end = min(end, sent.last+1) // some servers bound a range
	case http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable, http.StatusNotFound, http.StatusGone:
		return 0, errChanged
	default:
		return 0, d.explainStatus(resp)
	}
	version := resp.Header.Get("Last-Modified")
	if isETag(r.version) {
		version = resp.Header.Get("ETag")
	}
	sameVersion := r.version == "" || strings.Trim(version, `"`) == strings.Trim(r.version, `"`)
	if !sameSize || !sameVersion {
		return 0, errChanged
	}
	return end, nil
}

// explainStatus leaves a refusal open to another try if a new secret will probably fix it.
func (d *download) explainStatus(resp *http.Response) error {
	status, secret := statusError(resp.StatusCode), d.Remote.Access[0].Secret
	switch {
	case mayPass(resp.StatusCode):
		return status
	case IsS3(d.Remote):
		var body struct{ Code string }                                      // the rest may repeat the signed link
		_ = xml.NewDecoder(io.LimitReader(resp.Body, 16<<10)).Decode(&body) // the status is enough
		if body.Code == "InvalidObjectState" {
			return refuse("it is in an archival storage class: restore it first")
		}
		if body.Code == "AccessDenied" { // also for a missing object, unless the key may list the whole bucket
			return fmt.Errorf("%w (%.40q): either the object was deleted, or the key in secret %q may not read it", status, body.Code, secret)
		}
		return fmt.Errorf("%w (%.40q): check the key in secret %q, and that it may read this object", status, body.Code, secret)
	case secret != "" && isDenial(resp.StatusCode) && hasToken(resp.Request):
		return fmt.Errorf("%w: check the token in secret %q", status, secret)
	}
	return refusal{status}
}

// copyFrom writes a response's body, up to an offset of the object.
func (r *reading) copyFrom(body io.Reader, resp *http.Response, end int64) error {
	isWhole := resp.StatusCode == http.StatusOK
	var err error
	if isWhole {
		_, err = io.CopyN(io.Discard, body, r.next)
	}
	if err == nil {
		_, err = io.CopyN(r, body, end-r.next)
		if err == io.EOF && r.end == openEnd {
			r.end = r.next
			return nil
		}
	}
	// Without a length, only its end shows the size of a whole object.
	if isWhole && err == io.EOF {
		return errChanged
	}
	if isWhole && err == nil && r.next == r.file.Size {
		if extra, _ := io.CopyN(io.Discard, body, 1); extra > 0 {
			return errChanged
		}
	}
	return err
}
