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
// credentials expire. It contains the ID of the access key, but not the secret.
func (b *Bucket) SignGet(ctx context.Context, key string, life time.Duration) (string, error) {
	signed, err := b.PresignedGetObject(ctx, b.Name, key, life, nil)
	if err != nil {
		return "", err
	}
	return signed.String(), nil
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
