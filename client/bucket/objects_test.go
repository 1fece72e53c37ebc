package bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
)

// googleMock follows the documentation of Google Cloud Storage's XML API, for one
// object and one upload at a time.
type googleMock struct {
	mu      sync.Mutex
	object  []byte // nil if there is none
	parts   []byte // nil without an upload
	corrupt bool   // changes a byte of each request on the way
}

func (m *googleMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	refuse := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}
	body, _ := io.ReadAll(r.Body)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.corrupt && len(body) > 0 {
		body[0]++
	}
	sum, claimed := md5.Sum(body), r.Header.Get("Content-MD5")
	inUpload := r.URL.Query().Has("uploadId")
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum))
	switch {
	case !strings.HasPrefix(r.Host, "work."):
		refuse(http.StatusNotFound, "NoSuchBucket")
	case claimed != "" && claimed != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(http.StatusBadRequest, "BadDigest")
	case r.Method == http.MethodPost && !inUpload:
		m.parts = []byte{}
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		m.object = m.parts
		m.parts = nil
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>work</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut && inUpload:
		m.parts = append(m.parts, body...)
	case r.Method == http.MethodPut:
		m.object = body
	case inUpload:
		m.parts = nil
		w.WriteHeader(http.StatusNoContent)
	case m.object == nil:
		refuse(http.StatusNotFound, "NoSuchKey")
	default:
		m.object = nil
		w.WriteHeader(http.StatusNoContent)
	}
}

// open uses Google's host name, by which the library chooses what it does, but
// connects only to the mock.
func (m *googleMock) open(t *testing.T, name string) *Bucket {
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
		if err != nil || m.object == nil || !bytes.Equal(m.object, data) {
			t.Errorf("stored %d of %d bytes: %v", len(m.object), size, err)
		}
	}
}

func TestFailedUploadLeavesNothing(t *testing.T) {
	for _, size := range []int{1, partBytes + 1} {
		data := make([]byte, size)
		m := &googleMock{corrupt: true}
		err := m.open(t, "work").PutStream(t.Context(), "key", bytes.NewReader(data))
		if err == nil || m.object != nil || m.parts != nil {
			t.Errorf("%d bytes, damaged on the way: %v", size, err)
		}

		m = new(googleMock)
		cut := io.MultiReader(bytes.NewReader(data), iotest.ErrReader(io.ErrUnexpectedEOF))
		err = m.open(t, "work").PutStream(t.Context(), "key", cut)
		if !errors.Is(err, io.ErrUnexpectedEOF) || m.object != nil || m.parts != nil {
			t.Errorf("%d bytes of a source that fails: %v", size, err)
		}
	}
}

func TestRemovingAMissingObjectSucceeds(t *testing.T) {
	m := &googleMock{object: []byte("x")}
	b := m.open(t, "work")
	for range 2 {
		if err := b.Remove(t.Context(), "key"); err != nil || m.object != nil {
			t.Errorf("left %q: %v", m.object, err)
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
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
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
