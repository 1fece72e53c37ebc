package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/net/http/httpproxy"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/lib/outbound"
)

const (
	stallTimeout = time.Minute // without a byte from the registry
	maxRedirects = 10

	mirrorDialTimeout = 30 * time.Second // as for other hosts
)

// registry reads one repository, through the node's downloads. It connects only if it must.
type registry struct {
	ctx       context.Context
	repo      name.Repository
	client    func() (*http.Client, error)
	downloads *downloads

	namespace, host string // as in the image's name

	account   string // whom the registry's limits apply to
	throttles *recent[*throttledError]
	// elsewhere returns a document that the cluster has already, or nil.
	elsewhere func(key, digest string) []byte
	onSlow    func() // may be nil; see slowResponse
}

// withRegistry calls f with an image's repository, and explains its error.
func (s *Service) withRegistry(ctx context.Context, namespace string, image *fsm.Image, a access, f func(*registry) error) error {
	host, repository, _ := split(image.Name)
	r := &registry{ctx: ctx, downloads: s.downloads.of(a.Reader), namespace: namespace, host: host, throttles: &s.throttles}
	r.elsewhere = func(key, digest string) []byte { return s.askServers(ctx, key, digest) }
	mirror, err := url.Parse(a.Mirror)
	if err != nil {
		return err
	}
	dialer := s.host.Outbound()
	secure, err := dialer.WithEnvironment(httpproxy.FromEnvironment())
	if err != nil {
		s.host.Log.Warn("image pulls ignore the proxy in the environment", "error", err)
	}
	t := newGuard(mirror, secure, dialer)
	defer t.close()

	var options []name.Option
	if a.Mirror != "" {
		host = mirror.Host
	}
	if mirror.Scheme == "http" {
		options = append(options, name.Insecure)
	}
	endpoint, err := name.NewRegistry(host, options...)
	if err != nil {
		return err
	}
	auth := authn.Anonymous
	r.account = host
	if hasCredentials(image) {
		auth = authn.FromConfig(a.Auth)
		r.account = keyOf(host, namespace, image.Secret)
	}
	r.repo = endpoint.Repo(strings.Trim(mirror.Path, "/"), repository)
	r.client = untilSuccess(func() (*http.Client, error) {
		retrying := transport.NewRetry(t, transport.WithRetryStatusCodes(
			http.StatusRequestTimeout, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout))
		authorized, err := transport.NewWithContext(ctx, endpoint, auth, transport.NewUserAgent(retrying, "holdfast"), []string{r.repo.Scope(transport.PullScope)})
		// The guard judges every redirect.
		return &http.Client{Transport: authorized, CheckRedirect: func(*http.Request, []*http.Request) error { return nil }}, err
	})
	return explain(host, f(r))
}

// untilSuccess returns a function that calls connect until that has succeeded once.
func untilSuccess(connect func() (*http.Client, error)) func() (*http.Client, error) {
	var connected *http.Client
	return func() (*http.Client, error) {
		if connected != nil {
			return connected, nil
		}
		client, err := connect()
		if err == nil {
			connected = client
		}
		return client, err
	}
}

// explain leaves out the body of a response, which is the registry's own text.
func explain(host string, err error) error {
	if blocked, ok := errors.AsType[*outbound.BlockedError](err); ok {
		return invalid("%v; an admin can also list a private registry in the setting images.mirrors", blocked)
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok { // the library would list every scheme that it tried
		return fmt.Errorf("cannot reach %s: %w", host, failed)
	}
	if throttled, ok := errors.AsType[*throttledError](err); ok {
		advice := ""
		if throttled.status == http.StatusTooManyRequests {
			advice = " (for a higher limit, pass credentials with --image-secret, or have an admin set images.mirrors)"
		}
		return fmt.Errorf("%s responded with %w%s", host, throttled, advice)
	}
	refusal, ok := errors.AsType[*transport.Error](err)
	if !ok {
		return err
	}
	switch refusal.StatusCode {
	case http.StatusNotFound:
		return invalid("not found at %s: check the name and tag, or use 'holdfast image import'", host)
	case http.StatusUnauthorized, http.StatusForbidden:
		return &deniedError{host, invalid("%s denied access: check the name, and pass valid credentials with --image-secret (image_secret)", host)}
	}
	return fmt.Errorf("%s responded with %d %s", host, refusal.StatusCode, http.StatusText(refusal.StatusCode))
}

var manifestTypes = strings.Join([]string{
	string(types.OCIImageIndex), string(types.OCIManifestSchema1), string(types.DockerManifestList), string(types.DockerManifestSchema2),
	string(types.DockerManifestSchema1Signed), // or a registry may say that such an image does not exist
}, ",")

// request asks for a manifest or a blob, from an offset.
func (r *registry) request(method, kind, reference string, offset int64) (*http.Response, error) {
	return r.honourThrottle(method+" "+kind, func() (*http.Response, error) { return r.send(method, kind, reference, offset) })
}

func (r *registry) send(method, kind, reference string, offset int64) (*http.Response, error) {
	if r.onSlow != nil {
		defer time.AfterFunc(slowResponse, r.onSlow).Stop()
	}
	client, err := r.client()
	if err != nil {
		return nil, err
	}
	u := url.URL{Scheme: r.repo.Scheme(), Host: r.repo.RegistryStr(), Path: "/v2/" + r.repo.RepositoryStr() + "/" + kind + "/" + reference}
	req, err := http.NewRequestWithContext(r.ctx, method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	if kind == "manifests" {
		req.Header.Set("Accept", manifestTypes)
	} else if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	resp, err := client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err // without the URL, which may be signed
	} else if err != nil {
		return nil, err
	}
	if err := transport.CheckError(resp, http.StatusOK, http.StatusPartialContent); err != nil {
		resp.Body.Close()
		return nil, err
	}
	// The digest of a signed manifest leaves out its signature, so describe would never see it.
	if kind == "manifests" && strings.HasPrefix(resp.Header.Get("Content-Type"), "application/vnd.docker.distribution.manifest.v1+") {
		resp.Body.Close()
		return nil, errSchema1
	}
	return resp, nil
}

// statusOf returns the HTTP status of a refusal, or 0.
func statusOf(err error) int {
	if refusal, ok := errors.AsType[*transport.Error](err); ok {
		return refusal.StatusCode
	}
	return 0
}

// digestOf resolves a tag or a digest, and so checks access to it.
func (r *registry) digestOf(reference string) (string, error) {
	// HEAD does not count against pull limits, but not every registry supports it.
	resp, err := r.request(http.MethodHead, "manifests", reference, 0)
	if err == nil {
		resp.Body.Close()
		if validDigest(reference) {
			return reference, nil
		} else if digest := resp.Header.Get("Docker-Content-Digest"); validDigest(digest) {
			return digest, nil
		}
	} else if status := statusOf(err); status == 0 || status == http.StatusUnauthorized || status == http.StatusForbidden {
		return "", err
	}
	return readJSON(func(string) (io.ReadCloser, error) {
		resp, err := r.request(http.MethodGet, "manifests", reference, 0)
		if err != nil {
			return nil, err
		}
		return resp.Body, nil
	}, reference, new(struct{}))
}

func (r *registry) download(kind string, want download) (*os.File, error) {
	if !validDigest(want.digest) {
		return nil, invalid("%.100q is not a SHA-256 digest", want.digest)
	}
	want.open = func(offset int64) (io.ReadCloser, int64, error) {
		if want.document {
			if content := r.elsewhere(want.key, want.digest); content != nil {
				return io.NopCloser(bytes.NewReader(content)), 0, nil
			}
		}
		resp, err := r.request(http.MethodGet, kind, want.digest, offset)
		if statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
			resp, err = r.request(http.MethodGet, kind, want.digest, 0)
		}
		if err != nil {
			return nil, 0, err
		}
		if resp.StatusCode != http.StatusPartialContent {
			offset = 0
		}
		return resp.Body, offset, nil
	}
	return r.downloads.get(r.ctx, want)
}

func (r *registry) document(kind, digest string) (io.ReadCloser, error) {
	return r.download(kind, download{key: keyOf(r.namespace, r.host, r.repo.RepositoryStr(), digest), digest: digest, maxBytes: maxDocumentBytes, document: true})
}

func (r *registry) manifest(digest string) (io.ReadCloser, error) {
	return r.document("manifests", digest)
}

func (r *registry) blob(digest string) (io.ReadCloser, error) { return r.document("blobs", digest) }

// layer is shared by a namespace's images from one registry, which lets only those
// who can read a layer push a manifest that names it.
func (r *registry) layer(digest string, maxBytes int64, progress func(int64)) (*os.File, error) {
	return r.download("blobs", download{key: keyOf(r.namespace, r.host, digest), digest: digest, maxBytes: maxBytes, progress: progress})
}

// guard bounds what a registry can make the library do. Only a mirror, which an
// admin chose, is exempt from the address rule; where it redirects is not. Plain
// HTTP is for a mirror that uses it, and for that mirror's storage and token servers.
type guard struct {
	mirror                *url.URL
	direct, secure, plain *http.Transport
	plainDialer           *outbound.Dialer
	forwarder             *outbound.Forwarder
	tokenServer           atomic.Pointer[string] // what tokenAlias stands for
}

func newGuard(mirror *url.URL, secure, plain *outbound.Dialer) *guard {
	g := &guard{mirror: mirror, direct: plain.Transport(), secure: secure.Transport(), plain: plain.Transport(), plainDialer: plain, forwarder: plain.Forwarder()}
	g.direct.DialContext = (&net.Dialer{Timeout: mirrorDialTimeout}).DialContext
	for _, t := range g.transports() {
		t.ResponseHeaderTimeout = stallTimeout
	}
	return g
}

func (g *guard) transports() []*http.Transport {
	return []*http.Transport{g.direct, g.secure, g.plain, g.forwarder.Transport}
}

func (g *guard) close() {
	for _, t := range g.transports() {
		t.CloseIdleConnections()
	}
}

// route returns the way to a request's host, and the scheme that is allowed there.
func (g *guard) route(req *http.Request) (via http.RoundTripper, scheme string) {
	switch {
	case g.mirror.Host != "" && req.URL.Host == g.mirror.Host:
		return g.direct, g.mirror.Scheme
	case g.mirror.Scheme != "http" || req.URL.Scheme != "http":
		return g.secure, "https"
	case g.plainDialer.Forwards(req):
		return g.forwarder, "http"
	}
	return g.plain, "http"
}

// tokenAlias is shown to the library in place of a token server's IP address. It would
// refuse every private one, while the node's address rule knows which are allowed.
const tokenAlias = "token-server.invalid"

var realmAddress = lazyregexp.New(`(?i)realm="https?://((?:[0-9.]+|\[[0-9a-f:]+\])(?::[0-9]+)?)[/"]`)

func (g *guard) aliasTokenServer(header http.Header) {
	challenges := header.Values("WWW-Authenticate")
	for i, challenge := range challenges {
		if at := realmAddress().FindStringSubmatchIndex(challenge); at != nil && strings.HasPrefix(strings.ToLower(challenge), "bearer") {
			g.tokenServer.Store(new(challenge[at[2]:at[3]]))
			challenges[i] = challenge[:at[2]] + tokenAlias + challenge[at[3]:]
		}
	}
}

func (g *guard) RoundTrip(req *http.Request) (*http.Response, error) {
	first := req
	for n := 0; first.Response != nil; first, n = first.Response.Request, n+1 {
		if n == maxRedirects {
			return nil, errors.New("too many redirects")
		}
	}
	if server := g.tokenServer.Load(); server != nil && req.URL.Host == tokenAlias {
		req = req.Clone(req.Context())
		req.URL.Host, req.Host = *server, *server
	}
	via, scheme := g.route(req)
	if req.URL.Scheme != scheme {
		return nil, fmt.Errorf("only %s is allowed here (see the setting images.mirrors)", scheme)
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	resp, err := via.RoundTrip(req.WithContext(ctx))
	if err != nil {
		cancel(err)
		return nil, err
	}
	if throttled := throttleOf(resp); throttled != nil { // the library would drop the header, or try again too early
		resp.Body.Close()
		cancel(nil)
		return nil, throttled
	}
	g.aliasTokenServer(resp.Header)
	resp.Body = stallReader{resp.Body, cancel}
	// The library buffers everything but blobs. Requests for tokens have a query or a body.
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent || first.Method != http.MethodGet || first.URL.RawQuery != "" || !strings.Contains(first.URL.Path, "/blobs/sha256:") {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxDocumentBytes)
	}
	return resp, nil
}

type stallReader struct {
	body   io.ReadCloser
	cancel context.CancelCauseFunc
}

func (r stallReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(stallTimeout, func() { r.cancel(errors.New("the registry stopped sending")) }).Stop()
	return r.body.Read(p)
}

func (r stallReader) Close() error {
	defer r.cancel(nil)
	return r.body.Close()
}
