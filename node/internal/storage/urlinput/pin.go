package urlinput

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/minio/minio-go/v7"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/lifetime"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/blobs"
)

const (
	serverLookups   = 512 // of all submissions; see listingCost
	maxVersionBytes = 256

	// UnknownSize is the size of a Remote whose server does not tell it.
	UnknownSize = -1

	// A submission that names the version which it expects need not ask the host again.
	recentPins    = 1024
	recentPinTime = 5 * time.Minute // less than a blob without references lasts
)

// Service is a server's part: it looks URLs up, and signs links.
type Service struct {
	host        *feature.Host
	hosts       *Hosts
	role        *s3.Role // the server's own; it makes no request until a secret names it
	pacers      *lru.Cache[pacedBucket, *s3.Pacer]
	lookups     *share.Pool
	listings    *share.Budget
	submissions *submissions
	recent      *lru.Cache[recentKey, pin]
	uses        *lru.Cache[keyUse, time.Time] // when each was last recorded

	// store puts a listing into the blob store, and returns its digest.
	store func(ctx context.Context, namespace string, write func(io.Writer) error) (string, error)
}

type recentKey struct {
	namespace    lifetime.ID
	url, version string
}

// pin is the result of looking a URL up.
type pin struct {
	fsm.Remote
	listing string // the blob of a prefix
	decoded bool   // its server decodes it as it sends, and so cannot tell its size
	at      time.Time
}

// Feature provides the Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	recent, err := lru.New[recentKey, pin](recentPins)
	uses, usesErr := lru.New[keyUse, time.Time](recentUses)
	pacers, pacersErr := lru.New[pacedBucket, *s3.Pacer](maxPacers)
	s := &Service{host: h, hosts: HostsFeature.Of(h), pacers: pacers, submissions: newSubmissions(), recent: recent, uses: uses}
	s.role = s3.NewRole(os.Getenv(s3.MetadataVariable), "")
	s.lookups = share.NewPool("lookups of URLs", serverLookups)
	s.listings = share.NewBudget("listings of buckets", listingBytes, share.Scale(h.MemoryBytes))
	s.store = func(ctx context.Context, namespace string, write func(io.Writer) error) (string, error) {
		stored, err := blobs.Feature.Of(h).Put(ctx, namespace, write)
		return stored.Digest, err
	}
	h.Every(submissionLife, "forget unfinished lookups", s.submissions.sweep)
	return s, errors.Join(err, usesErr, pacersErr)
})

// Pinner pins the URLs of one spec or array, each once, so that all its tasks get the same version.
type Pinner struct {
	*Service
	Reader
	// Submission, if set, is the same for each request that repeats this one, and for no other of
	// the principal. Lookups that outlast the request then end with client.ReasonLookingUp.
	Submission string
	// ReadRule, if set, is asked before an object is looked up or a prefix is listed.
	ReadRule policy.ReadRule

	permit func(fsm.RemoteAccess) error
	tokens sync.Map // the result of tokensFor, by host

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

// pinsOf returns those that some Remotes have so far.
func (p *Pinner) pinsOf(remotes []*fsm.Remote) (pins []pin) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range remotes {
		if found, known := p.pinned[r.URL]; known {
			pins = append(pins, found)
		}
	}
	return pins
}

func (p *Pinner) submissionKey() submissionKey {
	return submissionKey{lifetime.Of(p.host.State, p.Namespace), p.Principal, p.Submission}
}

// Pin completes a Remote that has been looked up. For a prefix it also returns the blob with its listing.
func (p *Pinner) Pin(r *fsm.Remote) (pinned *fsm.Remote, listing string, _ error) {
	p.mu.Lock()
	found := p.pinned[r.URL]
	p.mu.Unlock()
	found.SHA256 = r.SHA256
	switch {
	case r.SHA256 != "": // it decides, whatever the server says
	case r.Version != "" && r.Version != found.Version:
		return nil, "", explain(r, refuse("it has changed: its version is %.100s, not %.100s", found.Version, r.Version))
	case found.Size == UnknownSize && !found.decoded:
		return nil, "", explain(r, refuse("its server does not tell its size, so a missing end would go unnoticed: add %sDIGEST to the URL", digestMark))
	case found.Version == "":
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

// isProblem reports whether an error is one for the caller as it is.
func isProblem(err error) bool {
	return errors.As(err, new(*problem.Error)) || errors.As(err, new(*pipeline.Error))
}

func isOverload(err error) bool {
	return errors.As(err, new(*share.FullError)) || errors.Is(err, share.ErrTooLarge)
}

func explain(r *fsm.Remote, err error) error {
	err = withoutURL(err)
	switch {
	case err == nil, isProblem(err):
		return err
	case isOverload(err):
		return problem.Overloaded(err)
	case isFinal(err):
		return pipeline.Errorf(client.CodeInvalid, "%s: %v", describe(r, ""), err)
	}
	return pipeline.Errorf(client.CodeSourceFailed, "%s cannot be read now: %.300v; try again later", describe(r, ""), err)
}

// recall takes a pin from an earlier request of the submission, or a recent one of the expected
// version. Its error is permit's.
func (p *Pinner) recall(r *fsm.Remote) (known bool, _ error) {
	key := p.submissionKey()
	found, isOwn := p.submissions.find(key, r.URL)
	known = isOwn
	if !isOwn && r.Version != "" {
		found, known = p.recent.Get(recentKey{key.namespace, r.URL, r.Version})
	}
	mayExpire := !isOwn || found.listing != ""
	if !known || mayExpire && time.Since(found.at) >= recentPinTime || p.Authorize(p.Namespace, &found.Remote) != nil {
		return false, nil
	}
	for _, access := range found.Access {
		if err := p.permit(access); err != nil {
			return true, err
		}
	}
	p.remember(found)
	return true, nil
}

func (p *Pinner) lookUp(ctx context.Context, r *fsm.Remote) error {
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
	found, err := look(ctx, r.URL)
	if err != nil {
		return err
	}
	if len(found.Version) > maxVersionBytes || found.Size < 0 && IsS3(r) || found.Size > maxObjectBytes {
		return refuse("its server gives no valid size or version")
	}
	found.URL, found.at = r.URL, time.Now()
	p.remember(found)
	p.recent.Add(recentKey{lifetime.Of(p.host.State, p.Namespace), r.URL, found.Version}, found)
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
	if s3.StatusOf(err) == http.StatusNotFound || errors.Is(err, fs.ErrNotExist) {
		if strings.ContainsAny(key, "*?[{") {
			return pin{}, refuse("no such object; for one task for each object that matches a pattern, use --each-input (each_object)")
		}
		return pin{}, refuse("no such object or bucket; to name a prefix, end the URL with /")
	}
	found := fsm.Remote{Size: info.Size, Version: versionOf(info), Ranges: true, Access: []fsm.RemoteAccess{access}}
	return pin{Remote: found}, bucketError(err, access)
}

// versionOf returns an object's quoted ETag, or "".
func versionOf(info minio.ObjectInfo) string {
	if info.ETag == "" {
		return ""
	}
	return `"` + strings.Trim(info.ETag, `"`) + `"`
}

func bucketError(err error, access fsm.RemoteAccess) error {
	switch status := s3.StatusOf(err); {
	case err == nil || status == 0 || mayPass(status):
		return err
	case status == http.StatusNotFound:
		return refuse("no such bucket")
	case s3.Advice(err) != "":
		return refuse("secret %q: %s", access.Secret, s3.Advice(err))
	default:
		return refuse("the bucket refuses it with status %d (%.200v): check the key and the region of secret %q", status, err, access.Secret)
	}
}
