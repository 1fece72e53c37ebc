package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// SignGet returns a URL with which anybody can read one object for some time, or until temporary
// credentials expire. It contains the ID of the access key, but not the secret. For an anonymous
// Bucket it is the object's plain URL.
func (b *Bucket) SignGet(ctx context.Context, key string, life time.Duration) (string, error) {
	return b.SignGetVersion(ctx, key, "", life)
}

// SignGetVersion is SignGet for the version with an ID, or for the current one if that is empty.
func (b *Bucket) SignGetVersion(ctx context.Context, key, versionID string, life time.Duration) (string, error) {
	query := url.Values{}
	if versionID != "" {
		query.Set("versionId", versionID)
	}
	if b.Anonymous() {
		return b.publicURL(ctx, key, query)
	}
	signed, err := b.PresignedGetObject(ctx, b.Name, key, life, query)
	if err != nil {
		return "", err
	}
	return signed.String(), nil
}

// publicURL returns the URL to which the Bucket's own requests for an object go. The library
// derives its host from the endpoint, the region and the bucket, and reveals it only in a signed URL.
func (b *Bucket) publicURL(ctx context.Context, key string, query url.Values) (string, error) {
	config := b.Config
	config.AccessKey, config.SecretKey = "unused", "unused"
	signer, err := OpenWith(config, b.pacer)
	if err != nil {
		return "", err
	}
	address, err := signer.PresignedGetObject(ctx, b.Name, key, time.Minute, nil)
	if err != nil {
		return "", err
	}
	address.RawQuery = query.Encode()
	return address.String(), nil
}

// SignedReader reads the URLs of SignGet. It follows no redirect, and its errors never contain a URL.
type SignedReader struct{ transport *http.Transport }

// NewSignedReader trusts the certificates in caCert, or the system's if that is empty.
func NewSignedReader(caCert string) (*SignedReader, error) {
	transport, err := newTransport(true, caCert)
	if err != nil {
		return nil, err
	}
	return &SignedReader{transport}, nil
}

// Get opens an object.
func (r *SignedReader) Get(ctx context.Context, signedURL string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, signedURL, nil)
	if err != nil {
		return nil, errors.New("the signed URL is malformed")
	}
	resp, err := r.transport.RoundTrip(req)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, err)
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close() // it may quote the request
		return nil, fmt.Errorf("%s responds with status %d", req.URL.Host, resp.StatusCode)
	}
	return resp.Body, nil
}

// Close drops idle connections. The reader may be nil.
func (r *SignedReader) Close() {
	if r != nil {
		r.transport.CloseIdleConnections()
	}
}
