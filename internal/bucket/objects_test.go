package bucket

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"holdfast/internal/bucket/buckettest"
)

// googleMock is a strict bucket, which can change a byte of each request on the way.
type googleMock struct {
	buckettest.Bucket
	corrupt bool
}

func (m *googleMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if m.corrupt && len(body) > 0 {
		body[0]++
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	m.Bucket.ServeHTTP(w, r)
}

// open uses Google's host name, by which the library chooses what it does, but
// connects only to the mock.
func (m *googleMock) open(t *testing.T, name string) *Bucket {
	m.Strict, m.SecretKey = true, "s"
	server := httptest.NewTLSServer(m)
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	b, err := Open(Config{URL: "https://storage.googleapis.com", Name: name, Region: "auto", CACert: string(ca), AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	b.transport.Proxy = nil
	b.transport.TLSClientConfig.ServerName = server.Certificate().DNSNames[0]
	b.transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
	return b
}

func TestStreamsOfAnySizeReachGoogle(t *testing.T) {
	for _, size := range []int{0, 1, partBytes, partBytes + 1} {
		m := new(googleMock)
		data := bytes.Repeat([]byte("abc"), size/3+1)[:size]
		err := m.open(t, "work").PutStream(t.Context(), "key", bytes.NewReader(data))
		if stored, found := m.Get("key"); err != nil || !found || !bytes.Equal(stored, data) {
			t.Errorf("stored %d of %d bytes: %v", len(stored), size, err)
		}
	}
}

func TestFailedUploadLeavesNothing(t *testing.T) {
	for _, size := range []int{1, partBytes + 1} {
		data := make([]byte, size)
		m := &googleMock{corrupt: true}
		err := m.open(t, "work").PutStream(t.Context(), "key", bytes.NewReader(data))
		if err == nil || m.Len() > 0 {
			t.Errorf("%d bytes, damaged on the way: %v", size, err)
		}

		m = new(googleMock)
		cut := io.MultiReader(bytes.NewReader(data), iotest.ErrReader(io.ErrUnexpectedEOF))
		err = m.open(t, "work").PutStream(t.Context(), "key", cut)
		if !errors.Is(err, io.ErrUnexpectedEOF) || m.Len() > 0 {
			t.Errorf("%d bytes of a source that fails: %v", size, err)
		}
	}
}

func TestRemovingAMissingObjectSucceeds(t *testing.T) {
	m := new(googleMock)
	m.Put("key", []byte("x"))
	b := m.open(t, "work")
	for range 2 {
		if err := b.Remove(t.Context(), "key"); err != nil || m.Len() > 0 {
			t.Errorf("left %d objects: %v", m.Len(), err)
		}
	}
	if m.open(t, "absent").Remove(t.Context(), "key") == nil {
		t.Error("a missing bucket went unnoticed")
	}
}

func TestCheckListsOnlyIfReadingIsDenied(t *testing.T) {
	for _, c := range []struct {
		read, list string // error codes
		ok         bool
		listings   int32
	}{
		{"", "", true, 0}, {"NoSuchKey", "", true, 0}, {"NoSuchBucket", "", false, 0}, {"InvalidAccessKeyId", "", false, 0},
		{"AccessDenied", "", true, 1}, {"AccessDenied", "AccessDenied", false, 1},
	} {
		var listings atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			code := c.read
			if r.URL.Query().Has("list-type") {
				listings.Add(1)
				code = c.list
			}
			if code == "" {
				w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
				fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
				return
			}
			status := http.StatusForbidden
			if strings.HasPrefix(code, "NoSuch") {
				status = http.StatusNotFound
			}
			buckettest.Refuse(status, code)(w, r)
		}))
		defer server.Close()
		b, err := Open(Config{URL: server.URL, Name: "work", Region: "auto", AccessKey: "a", SecretKey: "s"})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if err := b.Check(t.Context(), "key"); (err == nil) != c.ok || listings.Load() != c.listings {
			t.Errorf("%+v: %v, after %d listings", c, err, listings.Load())
		}
	}
}
