// Package buckettest is an S3 service in memory, for tests and chaos runs. A handler in front of
// it adds faults and credentials. It starts no goroutine, and its locks are leaves.
package buckettest

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
)

// DefaultName is that of a Bucket without a Name.
const DefaultName = "work"

// KeysPerPage is the length of one page of a listing.
const KeysPerPage = 1000

// Bucket serves one bucket, with what holdfast uses. The zero value is ready for use.
type Bucket struct {
	Name string
	// Strict insists on signed checksums and, like Google Cloud Storage, refuses to delete a missing key.
	Strict bool
	// SecretKey, if set, must have signed every request, by the rules of Amazon S3.
	SecretKey string
	// Region, if set with SecretKey, redirects the requests that are signed for another.
	Region string
	// Encryption, if set, is the server-side encryption that new objects must ask for, as by a bucket policy.
	Encryption string
	// ListPrefix, if set, must start the prefix of every listing, as by a policy's condition on s3:prefix.
	// Like Amazon S3 and Ceph, the bucket then denies the read of a missing object.
	ListPrefix string

	mu      sync.Mutex
	objects map[string]object
	listing []string           // the sorted keys, as of the latest first page
	uploads map[string]*upload // by ID
	begun   int                // uploads so far
}

type object struct {
	data    []byte
	written time.Time
	sum     [md5.Size]byte
	parts   int         // 0 unless it was uploaded in parts
	header  http.Header // its type and metadata
}

func (o object) etag() string {
	if o.parts > 0 {
		return fmt.Sprintf(`"%x-%d"`, o.sum, o.parts)
	}
	return fmt.Sprintf(`"%x"`, o.sum)
}

// Refuse responds with one of S3's errors.
func Refuse(status int, code string) http.HandlerFunc { return refuseWith(status, code, "") }

func refuseWith(status int, code, elements string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the client may see a broken connection instead
		w.WriteHeader(status)
		if r.Method == http.MethodHead { // also for a caller that records the response
			return
		}
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message>%s</Error>", code, elements)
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
func (b *Bucket) Put(key string, data []byte) { b.PutAt(key, data, time.Now()) }

// PutAt is Put with the time at which the object was written.
func (b *Bucket) PutAt(key string, data []byte, written time.Time) {
	o := object{data: data, written: written.UTC(), sum: md5.Sum(data)}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.objects == nil {
		b.objects = map[string]object{}
	}
	b.objects[key] = o
}

// Get returns an object's content, which the caller must not change.
func (b *Bucket) Get(key string) (data []byte, found bool) {
	o, found := b.object(key)
	return o.data, found
}

func (b *Bucket) object(key string) (o object, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, found = b.objects[key]
	return o, found
}

// Remove deletes the objects with a prefix, and returns their number.
func (b *Bucket) Remove(prefix string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.objects)
	maps.DeleteFunc(b.objects, func(key string, _ object) bool { return strings.HasPrefix(key, prefix) })
	return before - len(b.objects)
}

// Len returns the number of objects and unfinished uploads.
func (b *Bucket) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.objects) + len(b.uploads)
}

// Key returns the object that a request names, and false if it is for another bucket.
func (b *Bucket) Key(r *http.Request) (key string, ok bool) {
	name := cmp.Or(b.Name, DefaultName)
	if strings.HasPrefix(r.Host, name+".") {
		return strings.TrimPrefix(r.URL.Path, "/"), true
	}
	return strings.CutPrefix(r.URL.Path, "/"+name+"/")
}

func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, ours := b.Key(r)
	o, found := b.object(key)
	switch refuse := b.refusal(r); {
	case refuse != nil:
		refuse(w, r)
	case !ours:
		Refuse(http.StatusNotFound, "NoSuchBucket")(w, r)
	case IsListing(r) && !strings.HasPrefix(r.URL.Query().Get("prefix"), b.ListPrefix):
		Refuse(http.StatusForbidden, "AccessDenied")(w, r)
	case IsListing(r):
		b.list(w, r)
	case r.Method == http.MethodPut:
		b.write(w, r, key)
	case IsUploadStep(r):
		b.serveUpload(w, r, key)
	case IsDelete(r) && (found || !b.Strict):
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !found && b.ListPrefix != "":
		Refuse(http.StatusForbidden, "AccessDenied")(w, r)
	case !found:
		Refuse(http.StatusNotFound, "NoSuchKey")(w, r)
	default:
		maps.Copy(w.Header(), o.header)
		w.Header().Set("ETag", o.etag())
		http.ServeContent(w, r, "", o.written, bytes.NewReader(o.data))
	}
}

// write stores an object or a part.
func (b *Bucket) write(w http.ResponseWriter, r *http.Request, key string) {
	body := io.Reader(r.Body)
	if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		body = httputil.NewChunkedReader(body)
	}
	data, err := io.ReadAll(body)
	o, claimed := object{data: data, sum: md5.Sum(data)}, r.Header.Get("Content-MD5")
	w.Header().Set("ETag", o.etag())
	switch {
	case err != nil:
		Refuse(http.StatusBadRequest, "IncompleteBody")(w, r)
	case claimed == "" && b.Strict:
		Refuse(http.StatusBadRequest, "MissingContentMD5")(w, r)
	case claimed != "" && claimed != base64.StdEncoding.EncodeToString(o.sum[:]):
		Refuse(http.StatusBadRequest, "BadDigest")(w, r)
	case IsPart(r):
		if begun := b.addPart(r, o); !begun {
			Refuse(http.StatusNotFound, "NoSuchUpload")(w, r)
		}
	default:
		b.Put(key, data)
	}
}

func (b *Bucket) list(w http.ResponseWriter, r *http.Request) {
	type listed struct {
		Key, ETag    string
		Size         int
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string
		Contents              []listed
		CommonPrefixes        []struct{ Prefix string }
	}
	query := r.URL.Query()
	prefix, after := query.Get("prefix"), max(query.Get("continuation-token"), query.Get("start-after"))
	maxKeys, _ := strconv.Atoi(query.Get("max-keys")) // it may be absent
	b.mu.Lock()
	if after == "" {
		b.listing = slices.Sorted(maps.Keys(b.objects))
	}
	for {
		next, _ := slices.BinarySearch(b.listing, max(prefix, after+"\x00"))
		if next == len(b.listing) || !strings.HasPrefix(b.listing[next], prefix) {
			break
		}
		if len(page.Contents)+len(page.CommonPrefixes) == min(cmp.Or(maxKeys, KeysPerPage), KeysPerPage) {
			page.IsTruncated = true
			break
		}
		key := b.listing[next]
		after = key
		if name, _, nested := strings.Cut(key[len(prefix):], "/"); nested && query.Get("delimiter") == "/" {
			page.CommonPrefixes = append(page.CommonPrefixes, struct{ Prefix string }{prefix + name + "/"})
			after = prefix + name + "/" + string(unicode.MaxRune)
		} else if o, found := b.objects[key]; found {
			page.Contents = append(page.Contents, listed{key, o.etag(), len(o.data), o.written})
		}
		page.NextContinuationToken = after
	}
	b.mu.Unlock()
	_ = xml.NewEncoder(w).Encode(page) // the client reports a failure
}
