package outside

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/client"
)

// BucketName is the one bucket that a Bucket serves.
const BucketName = "work"

// KeysPerPage is the length of one page of a listing.
const KeysPerPage = 1000

// Bucket is an S3 service in memory, with what the blob store uses. It checks no signature.
// The zero value is ready for use.
type Bucket struct {
	mu      sync.Mutex
	objects map[string]object
	listing []string // the sorted keys, as of the latest first page
}

type object struct {
	data    []byte
	written time.Time
}

// RefuseAsS3 responds with one of S3's errors.
func RefuseAsS3(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the client may see a broken connection instead
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}
}

// SignedBy reports whether a request to S3 names an access key.
func SignedBy(r *http.Request, accessKey string) bool {
	return strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/") ||
		strings.HasPrefix(r.URL.Query().Get("X-Amz-Credential"), accessKey+"/")
}

// IsListing reports whether a request lists objects.
func IsListing(r *http.Request) bool { return r.URL.Query().Has("list-type") }

// IsDelete reports whether a request deletes an object.
func IsDelete(r *http.Request) bool { return r.Method == http.MethodDelete }

// Put stores an object, and keeps data.
func (b *Bucket) Put(key string, data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.objects == nil {
		b.objects = map[string]object{}
	}
	b.objects[key] = object{data, time.Now().UTC()}
}

// Len returns the number of objects.
func (b *Bucket) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.objects)
}

func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/"+BucketName+"/")
	w.Header().Set("ETag", `"1"`)
	switch {
	case IsListing(r):
		b.list(w, r)
	case r.Method == http.MethodPut:
		body := io.Reader(r.Body)
		if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
			body = httputil.NewChunkedReader(body)
		}
		data, err := io.ReadAll(body)
		if err != nil {
			RefuseAsS3(http.StatusBadRequest, "IncompleteBody")(w, r)
			return
		}
		b.Put(key, data)
	case IsDelete(r):
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	default:
		b.mu.Lock()
		o, found := b.objects[key]
		b.mu.Unlock()
		if !found {
			RefuseAsS3(http.StatusNotFound, "NoSuchKey")(w, r)
			return
		}
		http.ServeContent(w, r, "", o.written, bytes.NewReader(o.data))
	}
}

func (b *Bucket) list(w http.ResponseWriter, r *http.Request) {
	type listed struct {
		Key          string
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string
		Contents              []listed
	}
	query := r.URL.Query()
	prefix, after := query.Get("prefix"), max(query.Get("continuation-token"), query.Get("start-after"))
	b.mu.Lock()
	if after == "" {
		b.listing = slices.Sorted(maps.Keys(b.objects))
	}
	first, _ := slices.BinarySearch(b.listing, max(prefix, after+"\x00"))
	for _, key := range b.listing[first:] {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if len(page.Contents) == KeysPerPage {
			page.IsTruncated = true
			break
		}
		if o, found := b.objects[key]; found {
			page.Contents = append(page.Contents, listed{key, o.written})
			page.NextContinuationToken = key
		}
	}
	b.mu.Unlock()
	_ = xml.NewEncoder(w).Encode(page) // the client reports a failure
}

// UseBucket makes a cluster store new files in the Bucket at a URL. It needs an admin's client.
func UseBucket(ctx context.Context, admin *client.Client, url, accessKey string) error {
	const secret = "system.s3"
	if _, err := admin.SetSecret(ctx, secret, client.SecretValue{Value: "unchecked"}); err != nil {
		return err
	}
	_, err := admin.SetSetting(ctx, "storage.s3", map[string]string{"url": url, "bucket": BucketName, "region": "lab", "access_key": accessKey, "secret": secret})
	return err
}
