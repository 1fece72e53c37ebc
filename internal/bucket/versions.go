package bucket

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// maxSearchedVersions bounds the versions of one object that FindVersion reads.
const maxSearchedVersions = 10_000

// ErrVersionFormat means that a service lists versions in a format other than that of Amazon S3.
var ErrVersionFormat = errors.New("the bucket lists versions in an unknown format")

// FindVersion returns the ID of an object's version with an ETag, or "" if the bucket keeps none.
// It also proves that the version may be read.
func (b *Bucket) FindVersion(ctx context.Context, key, etag string) (id string, _ error) {
	etag = strings.Trim(etag, `"`)
	options := minio.ListObjectsOptions{Prefix: key, Recursive: true, WithVersions: true}
	id, err := b.searchVersions(ctx, options, etag)
	if errors.Is(err, ErrVersionFormat) {
		// Google Cloud Storage uses Amazon's format only on request. It refuses x-goog headers beside x-amz ones.
		options.Set("X-Amz-Interop-List-Objects-Format", "enabled")
		id, err = b.searchVersions(ctx, options, etag)
	}
	if err != nil || id == "" {
		return "", err
	}
	info, err := b.stat(ctx, key, minio.StatObjectOptions{VersionID: id})
	if err != nil || strings.Trim(info.ETag, `"`) != etag { // a service may ignore the ID
		return "", err
	}
	return id, nil
}

func (b *Bucket) searchVersions(ctx context.Context, options minio.ListObjectsOptions, etag string) (string, error) {
	key, id := options.Prefix, ""
	err := persist(ctx, func() error {
		searched := 0
		for version := range b.ListObjectsIter(ctx, b.Name, options) {
			searched++
			if version.Err != nil || version.Key > key || searched > maxSearchedVersions {
				return version.Err
			}
			if version.Key == key && !version.IsDeleteMarker && version.ETag == etag {
				id = version.VersionID
				return nil
			}
		}
		return ctx.Err() // the iterator may end without reporting it
	})
	if err != nil && strings.HasPrefix(err.Error(), "unrecognized option:") { // the library has no type for this
		return "", ErrVersionFormat
	}
	return id, err
}

// WroteVersion reports whether the latest Put has created a version.
func (b *Bucket) WroteVersion() bool { return b.wroteVersion.Load() }

// CheckVersions returns an error if deleting the objects with a prefix frees no space, because the
// bucket keeps their versions. Only then does it need the right to read the lifecycle rules.
func (b *Bucket) CheckVersions(ctx context.Context, prefix string) error {
	if !b.keepsVersions(ctx) {
		return ctx.Err()
	}
	rules, err := b.GetBucketLifecycle(ctx, b.Name)
	refusal, _ := errors.AsType[minio.ErrorResponse](err)
	if outage := refusal.StatusCode == 0 || refusal.StatusCode == http.StatusServiceUnavailable; err != nil && outage {
		return ctx.Err() // nothing is known
	}
	if err != nil && refusal.Code != "NoSuchLifecycleConfiguration" {
		return fmt.Errorf("bucket %s is versioned, and its lifecycle rules cannot be read: %w", b.Name, err)
	}
	if err == nil && slices.ContainsFunc(rules.Rules, func(rule lifecycle.Rule) bool { return expiresVersions(rule, prefix) }) {
		return nil
	}
	return fmt.Errorf("bucket %s is versioned, and no lifecycle rule expires the noncurrent versions under %s", b.Name, prefix)
}

// keepsVersions trusts a write's version ID only if the service does not say whether it has
// versioning. Cloudflare R2 has none, but returns IDs, and its object tokens may not ask.
func (b *Bucket) keepsVersions(ctx context.Context) bool {
	if strings.HasSuffix(b.EndpointURL().Hostname(), ".r2.cloudflarestorage.com") {
		return false
	}
	config, err := b.GetBucketVersioning(ctx, b.Name)
	if err == nil {
		return config.Enabled()
	}
	return StatusOf(err) != http.StatusNotImplemented && b.WroteVersion()
}

func expiresVersions(rule lifecycle.Rule, prefix string) bool {
	filter := rule.RuleFilter
	tagged := !filter.Tag.IsEmpty() || len(filter.And.Tags) > 0
	covers := strings.HasPrefix(prefix, rule.Prefix+filter.Prefix+filter.And.Prefix) // at most one is set
	expiry := rule.NoncurrentVersionExpiration
	// An object has only one version, so a rule that keeps the newest ones frees nothing.
	expires := expiry.NoncurrentDays > 0 && expiry.NewerNoncurrentVersions == 0
	return rule.Status == "Enabled" && covers && !tagged && expires
}
