package urlinput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/problem"
)

// denial is a response of a URL's own host that a token may change. GitHub hides a private file with 404.
type denial struct{ statusError }

func isDenial(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusNotFound
}

// lookUpFile sends a token only to a host that has asked for one. A public file thus needs no
// right to a secret, and no worker gets one for it.
func (p *Pinner) lookUpFile(ctx context.Context, url string) (pin, error) {
	found, err := p.probe(ctx, url, "")
	denied, ok := errors.AsType[denial](err)
	if !ok {
		return found, err
	}
	host := found.Access[0].Host
	names, err := p.tokensFor(ctx, host)
	if err != nil {
		return found, problem.From(err)
	}
	var tried []string
	var forbidden error
	for _, name := range names {
		if err := p.permit(fsm.RemoteAccess{Host: host, Secret: name}); err != nil {
			forbidden = cmp.Or(forbidden, err)
			continue
		}
		found, err = p.probe(ctx, url, name)
		if !errors.As(err, &denied) {
			return found, err
		}
		tried = append(tried, strconv.Quote(name))
		if len(tried) == maxTokensTried {
			break
		}
	}
	switch {
	case len(tried) > 0:
		return found, refuse("%v, also with the token in secret %s", denied, strings.Join(tried, " or "))
	case denied.statusError == http.StatusNotFound:
		return found, refusal{denied}
	case forbidden != nil:
		return found, forbidden
	}
	return found, refuse("%v; if it needs a token, store that with 'holdfast secret set NAME --host %s'", denied, strings.TrimSuffix(host, ":443"))
}

// probe asks for the first byte, because some servers refuse HEAD, and to learn whether ranges
// work. It sends the token in a secret, unless that is "".
func (p *Pinner) probe(ctx context.Context, url, secret string) (pin, error) {
	var found pin
	admit := func(host string) error {
		if slices.ContainsFunc(found.Access, func(known fsm.RemoteAccess) bool { return known.Host == host }) {
			return nil
		}
		found.Access = append(found.Access, fsm.RemoteAccess{Host: host})
		return p.permit(fsm.RemoteAccess{Host: host})
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return found, refusal{withoutURL(err)}
	}
	host, err := httpsHost(req)
	if err == nil {
		err = admit(host)
	}
	if err != nil {
		return found, err
	}
	token := ""
	if secret != "" {
		found.Access[0].Secret = secret
		if token, err = p.checkOut(ctx, p.Reader, found.Access[0]); token == "" {
			return found, cmp.Or[error](err, refusal{dailyLimitError(found.Access[0])})
		}
	}
	req.Header.Set("Range", "bytes=0-0")
	resp, err := send(pacedTransport{hosts: p.hosts, namespace: p.Namespace}, req, token, admit)
	if err != nil {
		return found, err
	}
	defer resp.Body.Close()
	if last, _ := hostOf(resp.Request.URL); last == host && isDenial(resp.StatusCode) {
		return found, denial{statusError(resp.StatusCode)}
	}
	if err := found.read(resp); err != nil {
		return found, err
	}
	if found.Ranges {
		_, _ = io.CopyN(io.Discard, resp.Body, 2) // reaching the end keeps the connection
	}
	return found, nil
}

// read takes the size and the version from the response to a probe.
func (found *pin) read(resp *http.Response) error {
	found.Size = UnknownSize
	switch status := resp.StatusCode; {
	case status == http.StatusOK && resp.ContentLength < 0:
	case status == http.StatusOK:
		found.Size = resp.ContentLength
	case status == http.StatusPartialContent:
		if sent, ok := rangeOf(resp); ok {
			found.Size, found.Ranges = sent.total, true
		}
	case status == http.StatusRequestedRangeNotSatisfiable:
		found.Size = 0
	case mayPass(status):
		return statusError(status)
	default:
		return refusal{statusError(status)}
	}
	found.decoded = s3.IsDecoded(resp.Header)
	found.Version = resp.Header.Get("ETag")
	if !isETag(found.Version) { // a weak one does not stand for the bytes
		found.Version = resp.Header.Get("Last-Modified")
	}
	return nil
}

func isETag(version string) bool { return strings.HasPrefix(version, `"`) }

type contentRange struct{ first, last, total int64 }

// rangeOf reports false unless a response has a valid range, and the size of the whole.
func rangeOf(resp *http.Response) (r contentRange, ok bool) {
	_, err := fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-%d/%d", &r.first, &r.last, &r.total)
	return r, err == nil && 0 <= r.first && r.first <= r.last && r.last < r.total
}
