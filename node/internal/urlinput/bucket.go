package urlinput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"holdfast/client"
	s3 "holdfast/client/bucket"
	"holdfast/fsm"
	"holdfast/node/internal/events"
	"holdfast/node/internal/outbound"
	"holdfast/node/internal/secrets"
	"holdfast/node/rpc"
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
	if _, err := parseKey(value); err != nil {
		return nil, err
	}
	return &fsm.HostBinding{Host: host, S3Endpoint: u.Scheme + "://" + u.Host, S3Region: region}, nil
}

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
	config, err := parseKey(value)
	if err != nil {
		return nil, err
	}
	binding := secret.Current().Binding
	endpoint, err := url.Parse(binding.S3Endpoint)
	if err != nil {
		return nil, err
	}
	s.recordUse(reader, secret)
	config.URL, config.Name = binding.S3Endpoint, bucket
	config.Region = cmp.Or(binding.S3Region, s3utils.GetRegionFromURL(*endpoint), "us-east-1")
	return s3.OpenWith(config, s.pacerFor(pacedBucket{reader.Namespace, access.Host, bucket}))
}

// pacedBucket has the namespace, so that one tenant's requests never delay another's.
type pacedBucket struct{ namespace, host, name string }

func (s *Service) pacerFor(bucket pacedBucket) *s3.Pacer {
	fresh := s3.NewPacer(meteredPages{s.transport})
	known, _, _ := s.pacers.PeekOrAdd(bucket, fresh)
	return cmp.Or(known, fresh)
}

func (s *Service) recordUse(reader Reader, secret fsm.StoredSecret) {
	secrets.Feature.Of(s.host).CountUse(secret)
	use := keyUse{reader, secret.Name, secret.Current().CreatedAt}
	last, known, _ := s.uses.PeekOrAdd(use, time.Now())
	if known && time.Since(last) < useEventEvery {
		return
	}
	s.uses.Add(use, time.Now())
	events.Feature.Of(s.host).Emit(client.Event{
		Type: "secret.used", Principal: reader.Principal, Namespace: reader.Namespace, Target: fsm.Secrets.Key(secret),
		Detail: fmt.Sprintf("version %d to read a bucket for %s", secret.Current().Version, reader.Purpose),
	})
}

// Authorize returns an *rpc.Error if a namespace's tasks may no longer have a Remote, even from a node's cache.
func (s *Service) Authorize(namespace string, r *fsm.Remote) error {
	if !IsS3(r) {
		return nil
	}
	_, err := s.keyOf(namespace, r.Access[0])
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
		if IsPrefix(r) && checkKey(name) != nil || !IsPrefix(r) && name != "" {
			return nil, rpc.Errorf(rpc.CodeInvalid, "%s is not part of the input", describe(r, name))
		}
		if isAnonymous := c.AccessKey == ""; isAnonymous {
			links = append(links, fmt.Sprintf("%s/%s/%s", c.EndpointURL(), bucket, s3utils.EncodePath(key+name)))
			continue
		}
		link, err := c.SignGet(ctx, key+name, linkLifetime)
		if err != nil {
			return nil, rpc.Errorf(rpc.CodeInvalid, "sign a link to %s: %v", describe(r, name), err)
		}
		links = append(links, link)
	}
	return links, nil
}
