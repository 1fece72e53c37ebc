package urlinput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/secrets"
)

const (
	// anyBucketSecret names the key for the buckets that have none of their own, as "s3.BUCKET".
	anyBucketSecret = "s3"
	// anonymous is the value of a public bucket's secret.
	anonymous = "anonymous"

	linkLifetime = 15 * time.Minute // a worker asks for another when a request fails

	// maxLinks keeps a response within a message.
	maxLinks = 128

	// One reader's uses of a key within useEventEvery are one event, because an array makes thousands.
	useEventEvery = time.Minute
	recentUses    = 1024
)

// Reader is for whom a bucket's key is used.
type Reader struct {
	Namespace, Principal string
	Purpose              string // such as "task t1, attempt 1"
}

type keyUse struct {
	Reader
	secret    string
	createdAt int64 // of its version
}

// Bind returns the binding of a secret that holds a bucket's key.
func Bind(name, endpoint, region string, value []byte) (*fsm.HostBinding, error) {
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || strings.TrimSuffix(endpoint, "/") != u.Scheme+"://"+u.Host {
		return nil, errors.New("an S3 endpoint must look like https://HOST[:PORT], without a path")
	}
	host, err := hostOf(u)
	if err != nil {
		return nil, err
	}
	if prefix, _, _ := strings.Cut(name, "."); prefix != anyBucketSecret {
		return nil, fmt.Errorf("the key of a bucket must be named %s.BUCKET, or %[1]s for all buckets", anyBucketSecret)
	}
	if IsRole(value) {
		if name == anyBucketSecret { // it would open all that the role can read, such as the cluster's own bucket
			return nil, fmt.Errorf("the servers' role is bound to one bucket at a time: name the secret %s.BUCKET", anyBucketSecret)
		}
	} else if _, err := parseKey(value); err != nil {
		return nil, err
	}
	return &fsm.HostBinding{Host: host, S3Endpoint: u.Scheme + "://" + u.Host, S3Region: region}, nil
}

// IsRole reports whether the value of a bucket's secret stands for the servers' own role. Whoever
// may store it chooses the host that gets the role's signatures, and must be an admin.
func IsRole(value []byte) bool { return string(value) == client.InstanceRoleValue }

// hostOf returns a URL's HOST:PORT, as the policy names it.
func hostOf(u *url.URL) (string, error) {
	port := uint16(443)
	if u.Scheme == "http" {
		port = 80
	}
	target, err := outbound.ParseTarget(u.Host, port)
	return target.String(), err
}

func parseKey(value []byte) (key s3.Config, _ error) {
	text := string(value)
	if text == anonymous {
		return key, nil
	}
	access, rest, _ := strings.Cut(text, ":")
	secret, session, _ := strings.Cut(rest, ":")
	if access == "" || secret == "" || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return key, fmt.Errorf("the key of a bucket must be one line, ACCESS_KEY:SECRET_KEY[:SESSION_TOKEN], or the word %s", anonymous)
	}
	return s3.Config{AccessKey: access, SecretKey: secret, SessionToken: session}, nil
}

// accessTo returns what reading a bucket takes in a namespace.
func (s *Service) accessTo(namespace, bucket string) (fsm.RemoteAccess, bool) {
	for _, name := range []string{anyBucketSecret + "." + bucket, anyBucketSecret} {
		secret, _ := fsm.Secrets.Get(s.host.State, fsm.SecretKey(namespace, name))
		if b := secret.Current().Binding; b != nil && b.S3Endpoint != "" {
			return fsm.RemoteAccess{Host: b.Host, Secret: name}, true
		}
	}
	return fsm.RemoteAccess{}, false
}

// keyOf returns a bucket's secret, if it is still bound to the host that the policy was asked about.
func (s *Service) keyOf(namespace string, access fsm.RemoteAccess) (fsm.StoredSecret, error) {
	secret, _ := fsm.Secrets.Get(s.host.State, fsm.SecretKey(namespace, access.Secret))
	if b := secret.Current().Binding; b == nil || b.S3Endpoint == "" || b.Host != access.Host {
		return secret, rpc.Errorf(rpc.CodeInvalid, "secret %q has been deleted, or is no longer a key for %s", access.Secret, access.Host)
	}
	return secret, nil
}

// connect returns a client with the current version of a bucket's key. It makes no request.
func (s *Service) connect(reader Reader, access fsm.RemoteAccess, bucket string) (*s3.Bucket, error) {
	secret, err := s.keyOf(reader.Namespace, access)
	if err != nil {
		return nil, err
	}
	value, err := secrets.Open(s.host.State, secret, secret.Current())
	if err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "%v: set the secret again", err)
	}
	config := s3.Config{Role: s.role}
	if !IsRole(value) {
		if config, err = parseKey(value); err != nil {
			return nil, err
		}
	}
	binding := secret.Current().Binding
	endpoint, err := url.Parse(binding.S3Endpoint)
	if err != nil {
		return nil, err
	}
	s.recordUse(reader, secret)
	config.URL, config.Name = binding.S3Endpoint, bucket
	config.Encryption, config.KMSKey = binding.S3Encryption, binding.S3KMSKey
	config.Region = cmp.Or(binding.S3Region, s3utils.GetRegionFromURL(*endpoint), "us-east-1")
	return s3.OpenWith(config, s.pacerFor(pacedBucket{reader.Namespace, access.Host, bucket}))
}

// pacedBucket has the namespace, so that one tenant's requests never delay another's.
type pacedBucket struct{ namespace, host, name string }

func (s *Service) pacerFor(bucket pacedBucket) *s3.Pacer {
	fresh := s3.NewPacer(meteredPages{s.hosts.transport})
	known, _, _ := s.pacers.PeekOrAdd(bucket, fresh)
	return cmp.Or(known, fresh)
}

func (s *Service) recordUse(reader Reader, secret fsm.StoredSecret) {
	secrets.Feature.Of(s.host).CountUse(secret)
	s.announceUse(reader, secret, "use a bucket")
}

func (s *Service) announceUse(reader Reader, secret fsm.StoredSecret, to string) {
	use := keyUse{reader, secret.Name, secret.Current().CreatedAt}
	last, known, _ := s.uses.PeekOrAdd(use, time.Now())
	if known && time.Since(last) < useEventEvery {
		return
	}
	s.uses.Add(use, time.Now())
	events.Feature.Of(s.host).Emit(client.Event{
		Type: "secret.used", Principal: reader.Principal, Namespace: reader.Namespace, Target: fsm.Secrets.Key(secret),
		Detail: fmt.Sprintf("version %d to %s for %s", secret.Current().Version, to, reader.Purpose),
	})
}

// Authorize returns an *rpc.Error if a namespace's tasks may no longer have a Remote, even from a node's cache.
func (s *Service) Authorize(namespace string, r *fsm.Remote) error {
	var err error
	switch {
	case IsS3(r):
		_, err = s.keyOf(namespace, r.Access[0])
	case usesToken(r):
		_, err = s.tokenOf(namespace, r.Access[0])
	}
	return err
}

// Sign returns links for a worker: to some names below a prefix, or to the object itself for the name "".
func (s *Service) Sign(ctx context.Context, reader Reader, r *fsm.Remote, names []string) (links []string, err error) {
	if !IsS3(r) || len(names) > maxLinks {
		return nil, rpc.Errorf(rpc.CodeInvalid, "cannot sign %d links for %s", len(names), describe(r, ""))
	}
	bucket, key := splitS3(r.URL)
	c, err := s.connect(reader, r.Access[0], bucket)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := checkPart(r, name); err != nil {
			return nil, err
		}
		link, err := c.SignGet(ctx, key+name, linkLifetime)
		if err != nil {
			return nil, signingError(c, describe(r, name), err)
		}
		links = append(links, link)
	}
	return links, nil
}

func checkPart(r *fsm.Remote, name string) error {
	if !IsS3(r) || IsPrefix(r) && checkKey(name) != nil || !IsPrefix(r) && name != "" {
		return rpc.Errorf(rpc.CodeInvalid, "%s is not an object of the input", describe(r, name))
	}
	_, key := splitS3(r.URL)
	if err := s3.CheckKey(key + name); err != nil { // a stored task may have a URL that an earlier release admitted
		return rpc.Errorf(rpc.CodeInvalid, "%v", err)
	}
	return nil
}

// signingError is final, except for a role, whose credentials come from a service.
func signingError(c *s3.Bucket, object string, err error) error {
	code := rpc.CodeInvalid
	if c.Role != nil {
		code = rpc.CodeInternal
	}
	return rpc.Errorf(code, "sign a link to %s: %v", object, err)
}

// SignVersion is Sign for one object that has been overwritten or deleted. It searches the bucket's
// versions by ETag, because a listing of objects has no version IDs. Only for a prefix does the
// worker name the ETag, which it cannot guess for another version.
func (s *Service) SignVersion(ctx context.Context, reader Reader, r *fsm.Remote, name, etag string) (string, error) {
	if err := checkPart(r, name); err != nil {
		return "", err
	}
	if !IsPrefix(r) {
		etag = r.Version
	}
	bucket, key := splitS3(r.URL)
	c, err := s.connect(reader, r.Access[0], bucket)
	if err != nil {
		return "", err
	}
	id, err := s.findVersion(ctx, reader.Namespace, c, key+name, etag)
	switch status := s3.StatusOf(err); {
	case status == http.StatusForbidden:
		return "", rpc.Errorf(rpc.CodeInvalid, "the key in secret %q may not list and read earlier versions", r.Access[0].Secret)
	case errors.Is(err, s3.ErrVersionFormat):
		return "", rpc.Errorf(rpc.CodeInvalid, "%v", err)
	case mayPass(status), status == 0 && err != nil && !isFinal(err):
		return "", rpc.Errorf(rpc.CodeInternal, "search its earlier versions: %.300v", withoutURL(err))
	case id == "":
		return "", rpc.Errorf(rpc.CodeInvalid, "the bucket does not keep the submitted version")
	}
	link, err := c.SignGetVersion(ctx, key+name, id, linkLifetime)
	if err != nil {
		return "", signingError(c, describe(r, name), err)
	}
	return link, nil
}

func (s *Service) findVersion(ctx context.Context, namespace string, c *s3.Bucket, key, etag string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	release, err := s.lookups.Take(ctx, share.Claim{Namespace: namespace, Amount: listingCost}, lookupTimeout)
	if err != nil {
		return "", err
	}
	defer release()
	pages := s.listings.NewAccount(namespace)
	defer pages.Close()
	return c.FindVersion(withPageMeter(ctx, pages), key, etag)
}
