package urlinput

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/minio/minio-go/v7"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/share"
)

// This file lets package bucketoutput use a namespace's buckets in the way that inputs do.

// SplitS3 splits s3://BUCKET/KEY.
func SplitS3(url string) (bucket, key string) { return splitS3(url) }

// CheckKey refuses a key that is no path of a file.
func CheckKey(key string) error { return checkKey(key) }

// IsFinal reports whether a request would fail again, however long one waited.
func IsFinal(err error) bool { return isFinal(err) }

// IsChanged reports whether Download has failed because an object is no longer the pinned one.
func IsChanged(err error) bool { return errors.Is(err, errChanged) }

// WithoutURL returns the cause of a request's error, whose own text has the signed link.
func WithoutURL(err error) error { return withoutURL(err) }

// NewTransport returns one for a worker's signed links.
func NewTransport(h *feature.Host) *outbound.FollowingTransport {
	return &outbound.FollowingTransport{Current: h.Outbound, Build: newTransport}
}

// OpenBucket finds the namespace's key for a bucket, asks the policy, and returns a client.
func (p *Pinner) OpenBucket(bucket string) (*s3.Bucket, fsm.RemoteAccess, error) {
	return p.openBucket(bucket)
}

// Connect returns a client for an access that the policy has permitted. It makes no request.
// Its error is an *rpc.Error with CodeInvalid if the key is gone.
func (s *Service) Connect(reader Reader, access fsm.RemoteAccess, bucket string) (*s3.Bucket, error) {
	return s.connect(reader, access, bucket)
}

// Walk is c.Walk within a namespace's share of the server's listings.
func (s *Service) Walk(ctx context.Context, namespace string, c *s3.Bucket, prefix string, each func(minio.ObjectInfo) error) error {
	return s.AsListing(ctx, namespace, func(ctx context.Context) error { return c.Walk(ctx, prefix, each) })
}

// AsListing charges some requests, which follow each other, to that share.
func (s *Service) AsListing(ctx context.Context, namespace string, requests func(context.Context) error) error {
	release, err := s.lookups.Take(ctx, share.Claim{Namespace: namespace, Amount: listingCost}, lookupTimeout)
	if err != nil {
		return err
	}
	defer release()
	pages := s.listings.NewAccount(namespace)
	defer pages.Close()
	return requests(withPageMeter(ctx, pages))
}

// Listing collects the objects of a prefix for Target.Listing.
type Listing struct{ objects []object }

// Add adds an object by its name below the prefix. The ETag has no quotes.
func (l *Listing) Add(name string, size int64, etag string) {
	l.objects = append(l.objects, object{Name: name, Size: size, Version: `"` + etag + `"`})
}

// Open returns the listing, which must not be empty.
func (l *Listing) Open() (io.Reader, error) {
	var text bytes.Buffer
	err := writeListing(&text, l.objects)
	return &text, err
}
