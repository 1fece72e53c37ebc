package urlinput

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	s3 "holdfast/client/bucket"
	"holdfast/fsm"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/lifetime"
	"holdfast/node/internal/outbound"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/share"
)

const (
	// MaxLookups bounds the URLs of one array that are looked up one by one.
	MaxLookups = 10_000
	// lookupTimeout is for all of a spec's or an array's URLs. A client waits a little longer.
	lookupTimeout = 25 * time.Second

	parallelLookups = 32  // of one submission
	serverLookups   = 512 // of all submissions; see listingCost

	maxPacers       = 1024 // buckets whose throttling a server remembers
	maxRedirects    = 10
	maxVersionBytes = 256

	// A submission that names the version which it expects need not ask the host again.
	recentPins    = 1024
	recentPinTime = 5 * time.Minute // less than a blob without references lasts
)

// Service is a server's part: it looks URLs up, and signs links.
type Service struct {
	host      *feature.Host
	transport *http.Transport
	pacers    *lru.Cache[pacedBucket, *s3.Pacer]
	lookups   *share.Pool
	listings  *share.Budget
	recent    *lru.Cache[recentKey, pin]
	uses      *lru.Cache[keyUse, time.Time] // when each was last recorded
}

type recentKey struct {
	namespace    lifetime.ID
	url, version string
}

// pin is the result of looking a URL up.
type pin struct {
	fsm.Remote
	listing string // the blob of a prefix
	at      time.Time
}

// Feature provides the Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	recent, err := lru.New[recentKey, pin](recentPins)
	uses, usesErr := lru.New[keyUse, time.Time](recentUses)
	pacers, pacersErr := lru.New[pacedBucket, *s3.Pacer](maxPacers)
	s := &Service{host: h, pacers: pacers, transport: newTransport(h.Outbound), lookups: share.NewPool("lookups of URLs", serverLookups), recent: recent, uses: uses}
	s.listings = share.NewBudget("listings of buckets", listingBytes, share.Scale(h.MemoryBytes))
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		s.transport.CloseIdleConnections()
	})
	return s, errors.Join(err, usesErr, pacersErr)
})

func newTransport(dialer *outbound.Dialer) *http.Transport {
	t := dialer.Transport()
	t.DisableCompression = true // sizes and ranges are those of the stored bytes
	t.ForceAttemptHTTP2 = false // it would put all ranges on one connection
	t.MaxIdleConns, t.MaxIdleConnsPerHost = parallelLookups, parallelLookups
	return t
}

// Pinner pins the URLs of one spec or array, each once, so that all its tasks get the same version.
type Pinner struct {
	*Service
	Reader
	permit func(fsm.RemoteAccess) error

	mu     sync.Mutex
	pinned map[string]pin // by URL
}

// NewPinner returns a Pinner that asks permit, from any goroutine, before it contacts a host.
func (s *Service) NewPinner(reader Reader, permit func(fsm.RemoteAccess) error) *Pinner {
	return &Pinner{Service: s, Reader: reader, permit: permit, pinned: map[string]pin{}}
}

// Has reports whether a URL has been looked up.
func (p *Pinner) Has(url string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, known := p.pinned[url]
	return known
}

func (p *Pinner) remember(found pin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pinned[found.URL] = found
}

// LookUp asks the hosts of some Remotes, several at a time. Its error names the URL. That
// is one of permit's, or has the code client.CodeInvalid unless a later try may succeed.
func (p *Pinner) LookUp(ctx context.Context, remotes []*fsm.Remote) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLookups)
	started := map[string]bool{}
	for _, r := range remotes {
		if started[r.URL] || p.Has(r.URL) {
			continue
		}
		started[r.URL] = true
		group.Go(func() error { return explain(r, p.lookUp(ctx, r)) })
	}
	return group.Wait()
}

// Pin completes a Remote that has been looked up. For a prefix it also returns the blob with its listing.
func (p *Pinner) Pin(r *fsm.Remote) (pinned *fsm.Remote, listing string, _ error) {
	p.mu.Lock()
	found := p.pinned[r.URL]
	p.mu.Unlock()
	found.SHA256 = r.SHA256
	switch {
	case r.Version != "" && r.Version != found.Version:
		return nil, "", explain(r, refuse("it has changed: its version is %.100s, not %.100s", found.Version, r.Version))
	case found.Version == "" && r.SHA256 == "":
		return nil, "", explain(r, refuse("its server sends neither a strong ETag nor a time, so a change would go unnoticed: add %sDIGEST to the URL", digestMark))
	}
	return &found.Remote, found.listing, nil
}

// refusal is a fault that another try would meet again.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// isFinal reports whether a request would fail again, however long one waited.
func isFinal(err error) bool {
	return errors.As(err, new(refusal)) || errors.As(err, new(*outbound.BlockedError))
}

func explain(r *fsm.Remote, err error) error {
	err = withoutURL(err)
	switch {
	case err == nil, errors.As(err, new(*problem.Error)), errors.As(err, new(*pipeline.Error)):
		return err
	case errors.As(err, new(*share.FullError)), errors.Is(err, share.ErrTooLarge):
		return problem.Overloaded(err)
	case isFinal(err):
		return pipeline.Errorf(client.CodeInvalid, "%s: %v", describe(r, ""), err)
	}
	return pipeline.Errorf(client.CodeSourceFailed, "%s cannot be read now: %.300v; try again later", describe(r, ""), err)
}

func (p *Pinner) lookUp(ctx context.Context, r *fsm.Remote) error {
	namespace := lifetime.Of(p.host.State, p.Namespace)
	found, isRecent := p.recent.Get(recentKey{namespace, r.URL, r.Version})
	if isRecent && r.Version != "" && time.Since(found.at) < recentPinTime && p.Authorize(p.Namespace, &found.Remote) == nil {
		p.remember(found)
		for _, access := range found.Access {
			if err := p.permit(access); err != nil {
				return err
			}
		}
		return nil
	}
	look, cost := p.lookUpFile, int64(1)
	if IsPrefix(r) {
		look, cost = p.lookUpPrefix, listingCost
	} else if IsS3(r) {
		look = p.lookUpObject
	}
	release, err := p.lookups.Take(ctx, share.Claim{Namespace: p.Namespace, Amount: cost}, lookupTimeout)
	if err != nil {
		return err
	}
	defer release()
	if found, err = look(ctx, r.URL); err != nil {
		return err
	}
	if len(found.Version) > maxVersionBytes || found.Size < 0 || found.Size > maxObjectBytes {
		return refuse("its server gives no valid size or version")
	}
	found.URL, found.at = r.URL, time.Now()
	p.remember(found)
	p.recent.Add(recentKey{namespace, r.URL, found.Version}, found)
	return nil
}

// openBucket returns a client for a bucket that the submitter may read.
func (p *Pinner) openBucket(bucket string) (*s3.Bucket, fsm.RemoteAccess, error) {
	access, ok := p.accessTo(p.Namespace, bucket)
	if !ok {
		if err := p.host.Barrier(context.Background()); err != nil { // it may just have been set through another node
			return nil, access, problem.From(err)
		}
		access, ok = p.accessTo(p.Namespace, bucket)
	}
	if !ok {
		return nil, access, refuse("namespace %q has no key for the bucket: store ACCESS_KEY:SECRET_KEY with 'holdfast secret set %s.%s --s3-endpoint URL'", p.Namespace, anyBucketSecret, bucket)
	}
	if err := p.permit(access); err != nil {
		return nil, access, err
	}
	c, err := p.connect(p.Reader, access, bucket)
	return c, access, err
}

func (p *Pinner) lookUpObject(ctx context.Context, url string) (pin, error) {
	bucket, key := splitS3(url)
	c, access, err := p.openBucket(bucket)
	if err != nil {
		return pin{}, err
	}
	info, err := c.Stat(ctx, key)
	if s3.StatusOf(err) == http.StatusNotFound {
		if strings.ContainsAny(key, "*?[") {
			return pin{}, refuse("no such object; for one task for each object that matches a pattern, use --each-input (each_object)")
		}
		return pin{}, refuse("no such object or bucket; to name a prefix, end the URL with /")
	}
	return objectPin(info, access), bucketError(err, access)
}

func objectPin(info minio.ObjectInfo, access fsm.RemoteAccess) pin {
	found := pin{Remote: fsm.Remote{Size: info.Size, Ranges: true, Access: []fsm.RemoteAccess{access}}}
	if info.ETag != "" {
		found.Version = `"` + strings.Trim(info.ETag, `"`) + `"`
	}
	return found
}

func bucketError(err error, access fsm.RemoteAccess) error {
	switch status := s3.StatusOf(err); {
	case err == nil || status == 0 || mayPass(status):
		return err
	case status == http.StatusNotFound:
		return refuse("no such bucket")
	default:
		return refuse("the bucket refuses it with status %d (%.200v): check the key and the region of secret %q", status, err, access.Secret)
	}
}

func mayPass(status int) bool {
	return status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}

// lookUpFile asks for the first byte, because some servers refuse HEAD, and to learn whether ranges work.
func (p *Pinner) lookUpFile(ctx context.Context, url string) (found pin, _ error) {
	admit := func(req *http.Request) error {
		host, err := httpsHost(req)
		access := fsm.RemoteAccess{Host: host}
		if err != nil || slices.Contains(found.Access, access) {
			return err
		}
		found.Access = append(found.Access, access)
		return p.permit(access)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err == nil {
		err = admit(req)
	}
	if err != nil {
		return found, err
	}
	req.Header.Set("Range", "bytes=0-0")
	resp, err := newClient(p.transport, admit).Do(req)
	if err != nil {
		return found, err
	}
	defer resp.Body.Close()
	_, total, _ := strings.Cut(resp.Header.Get("Content-Range"), "/")
	switch status := resp.StatusCode; {
	case status == http.StatusOK:
		found.Size = resp.ContentLength
	case status == http.StatusPartialContent:
		found.Ranges = true
		if found.Size, err = strconv.ParseInt(total, 10, 64); err != nil {
			found.Size = -1
		}
	case status == http.StatusRequestedRangeNotSatisfiable: // it is empty
	case mayPass(status):
		return found, statusError(resp)
	default:
		return found, refusal{statusError(resp)}
	}
	if found.Size < 0 {
		return found, refuse("its server does not tell its size: download it, and give the file as an input")
	}
	found.Version = resp.Header.Get("ETag")
	if !isETag(found.Version) { // a weak one does not stand for the bytes
		found.Version = resp.Header.Get("Last-Modified")
	}
	return found, nil
}

func isETag(version string) bool { return strings.HasPrefix(version, `"`) }

func statusError(resp *http.Response) error {
	return fmt.Errorf("its server responds with %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
}

func httpsHost(req *http.Request) (string, error) {
	host, err := hostOf(req.URL)
	if err != nil || req.URL.Scheme != "https" {
		return "", refuse("it leads to %.100q, which is not a host with HTTPS", req.URL.Scheme+"://"+req.URL.Host)
	}
	return host, nil
}

// newClient returns a client that follows a redirect only if admit allows it.
func newClient(transport http.RoundTripper, admit func(*http.Request) error) *http.Client {
	return &http.Client{Transport: transport, CheckRedirect: func(req *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return refuse("it has more than %d redirects", maxRedirects)
		}
		req.Header.Del("Referer") // it has the query
		return admit(req)
	}}
}
