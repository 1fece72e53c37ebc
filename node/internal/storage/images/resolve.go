package images

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/name"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/lifetime"
)

const (
	resolveTimeout = 25 * time.Second // less than the SDK's timeout
	// recheckTimeout applies when there is a response to fall back on. Docker gives up on a
	// silent registry after 15 seconds.
	recheckTimeout = 20 * time.Second
	tagTTL         = 5 * time.Second       // a batch asks the registry once; also for failures
	silenceTTL     = time.Minute           // so that a repeated submission does not wait for recheckTimeout again
	contentTTL     = time.Hour             // content cannot change, but access to it can
	barrierTTL     = 50 * time.Millisecond // a batch shares a read barrier
	maxMemos       = 4096
)

// plainHost has one spelling for each host and port, so that a policy can name it.
var plainHost = lazyregexp.New(`^([a-z0-9.-]*[a-z0-9]|\[[0-9a-f:]+\])(:[1-9][0-9]*)?$`)

// Parse normalizes an image reference into Name and, if it has one, Digest.
func Parse(reference string) (fsm.Image, error) {
	text, digest, pinned := strings.Cut(reference, "@")
	tag, err := name.NewTag(text)
	host, repository := strings.TrimSuffix(strings.ToLower(tag.RegistryStr()), ":443"), tag.RepositoryStr()
	if err != nil || len(reference) > 512 || pinned && !validDigest(digest) || strings.HasSuffix(text, ":") ||
		!plainHost.MatchString(host) || host == fsm.ImportedRegistry || !fs.ValidPath(repository) || strings.Trim(tag.TagStr(), ".") == "" {
		return fsm.Image{}, fmt.Errorf("%.200q is not an image reference: want [REGISTRY/]name[:TAG][@sha256:DIGEST], with a lower-case name", reference)
	}
	if host == name.DefaultRegistry || host == "registry-1.docker.io" {
		host = "docker.io"
	}
	image := fsm.Image{Name: host + "/" + repository, Digest: digest}
	if suffix := ":" + tag.TagStr(); !pinned || strings.HasSuffix(text, suffix) {
		image.Name += suffix
	}
	return image, nil
}

func split(name string) (registry, repository, tag string) {
	registry, repository, _ = strings.Cut(name, "/")
	repository, tag, _ = strings.Cut(repository, ":")
	return registry, repository, tag
}

func registryOf(image fsm.Image) string {
	registry, _, _ := split(image.Name)
	return registry
}

// Locate sets where an image comes from, without contacting a registry. It returns
// the owner of an imported image. One that was replaced or deleted is found only if a
// save of holder keeps it, and is otherwise refused.
func (s *Service) Locate(ctx context.Context, namespace, holder string, image *fsm.Image) (owner string, err error) {
	if last := s.synced.Load(); last == nil || time.Since(*last) > barrierTTL {
		if err := s.host.Barrier(ctx); err != nil {
			return "", err
		}
		s.synced.Store(new(time.Now()))
	}
	registry, repository, _ := split(image.Name)
	image.Registry = registry
	for _, row := range fsm.Images.List(s.host.State, namespace+"/"+registry+"/"+repository+":") {
		if row.Digest == image.Digest || image.Digest == "" && row.Name == image.Name {
			image.Registry, image.Digest, image.Blob = fsm.ImportedRegistry, row.Digest, row.Blob
			return row.Owner, nil
		}
	}
	if isScratch(image.Name) {
		image.Registry = fsm.ImportedRegistry
		return "", nil
	}
	return "", locateFormer(s.host.State, namespace, holder, image)
}

// Resolve pins a located image to a digest, and checks that the namespace can read it.
func (s *Service) Resolve(ctx context.Context, principal, namespace string, image *fsm.Image) (Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	if image.Blob == "" && isScratch(image.Name) {
		if err := s.storeScratch(ctx, namespace, image); err != nil {
			return Summary{}, err
		}
	}
	if image.Blob != "" {
		return s.contents.get(keyOf(namespace, image.Blob), contentLifetime, func() (Summary, error) {
			variants, err := s.readBundle(ctx, namespace, image.Blob)
			return summarize(variants), err
		})
	}
	access, err := s.accessTo(namespace, image)
	if err != nil {
		return Summary{}, err
	}
	_, _, tag := split(image.Name)
	scope := s.scopeOf(namespace, image, access)
	ask := func(reference string) (resolution, error) {
		s.recordSecretUse(principal, namespace, image)
		return s.checkAccess(ctx, access.Reader, scope, reference, func(ctx context.Context, f func(*registry) error) error {
			return s.withRegistry(ctx, namespace, image, access, f)
		})
	}
	checked := image.Digest == ""
	if checked {
		found, err := s.tags.get(scope+tag, resolution.lifetime, func() (resolution, error) { return ask(tag) })
		if err != nil {
			return Summary{}, err
		}
		image.Digest = found.digest
		image.Remembered = found.remembered
	}
	return s.contents.get(scope+image.Digest, contentLifetime, func() (_ Summary, err error) {
		if !checked {
			if _, err := ask(image.Digest); err != nil {
				return Summary{}, err
			}
		}
		defer s.downloads.trim(cacheBytes(s.host.State))
		var variants []variant
		err = s.withRegistry(ctx, namespace, image, access, func(r *registry) (err error) {
			variants, err = describe(r, image.Digest, architectures)
			return err
		})
		return summarize(variants), err
	})
}

// scopeOf begins the keys of what is remembered of a repository, which holds for one set of
// credentials. The key is a file name, so it must not be derived from a password.
func (s *Service) scopeOf(namespace string, image *fsm.Image, a access) string {
	registryName, repository, _ := split(image.Name)
	secret, _ := fsm.Secrets.Get(s.host.State, fsm.SecretKey(namespace, image.Secret))
	scope := keyOf(namespace, registryName, repository, a.Mirror, image.Secret, fmt.Sprint(secret.Current().Version, secret.Current().CreatedAt))
	if image.Helper {
		return keyOf(scope, "helper")
	}
	return scope
}

// resolution is the digest of a tag or digest.
type resolution struct {
	digest     string
	remembered bool // it is not the registry's current response
	timedOut   bool
}

func (r resolution) lifetime() time.Duration {
	if r.timedOut {
		return silenceTTL
	}
	return tagTTL
}

func contentLifetime(Summary) time.Duration { return contentTTL }

// RememberedNotice tells the user of an image that it may be out of date, or is "".
func RememberedNotice(image *fsm.Image) string {
	if image == nil || !image.Remembered {
		return ""
	}
	return fmt.Sprintf("the registry failed at submission, so %s is its last known digest, %s, which may be out of date", image.Name, image.Digest)
}

// checkAccess returns the digest of a tag or digest. While the registry fails, that
// is its last good response, unless it has denied access since.
func (s *Service) checkAccess(ctx context.Context, reader lifetime.ID, scope, reference string, connect func(context.Context, func(*registry) error) error) (resolution, error) {
	key := scope + keyOf(reference)
	last := s.downloads.recall(key)
	if last != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, recheckTimeout)
		defer cancel()
	}
	var digest string
	var status int
	err := connect(ctx, func(r *registry) (err error) {
		digest, err = r.digestOf(reference)
		status = statusOf(err)
		return err
	})
	switch {
	case err == nil:
		s.downloads.of(reader).remember(key, digest)
		s.downloads.of(reader).remember(scope+keyOf(digest), digest)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		s.downloads.forget(scope)
		s.contents.forget(scope)
	case final(err):
		s.downloads.forget(key)
	case last != "":
		s.host.Log.Warn("a registry failed, so its last good response is used", "reference", reference, "digest", last, "error", err)
		return resolution{digest: last, remembered: true, timedOut: ctx.Err() != nil}, nil
	}
	return resolution{digest: digest}, err
}

func validDigest(digest string) bool {
	hex, isSHA256 := strings.CutPrefix(digest, "sha256:")
	return isSHA256 && fsm.ValidDigest(hex)
}

func digestOfBytes(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func keyOf(parts ...any) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

// memo shares the result of a lookup among concurrent and later callers.
type memo[T any] struct {
	mu      sync.Mutex
	results map[string]*memoResult[T]
}

type memoResult[T any] struct {
	once    sync.Once
	value   T
	err     error
	expires time.Time // zero until the lookup ends; guarded by memo.mu
}

func (m *memo[T]) get(key string, lifetime func(T) time.Duration, lookup func() (T, error)) (T, error) {
	m.mu.Lock()
	r := m.results[key]
	if r == nil || !r.expires.IsZero() && time.Now().After(r.expires) {
		if m.results == nil || len(m.results) >= maxMemos {
			m.results = map[string]*memoResult[T]{}
		}
		r = new(memoResult[T])
		m.results[key] = r
	}
	m.mu.Unlock()
	r.once.Do(func() {
		r.value, r.err = lookup()
		ttl := tagTTL
		if r.err == nil {
			ttl = lifetime(r.value)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		r.expires = time.Now().Add(ttl)
	})
	return r.value, r.err
}

// forget drops the results whose keys start with prefix.
func (m *memo[T]) forget(prefix string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.results, func(key string, _ *memoResult[T]) bool { return strings.HasPrefix(key, prefix) })
}
