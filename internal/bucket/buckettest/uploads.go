package buckettest

import (
	"cmp"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// minPartBytes is the least of every part but the last.
const minPartBytes = 5 << 20

type upload struct {
	key    string
	header http.Header // of the object
	parts  map[int]object
}

// IsUploadStep reports whether a request concerns multipart uploads.
func IsUploadStep(r *http.Request) bool {
	return r.URL.Query().Has("uploads") || r.URL.Query().Has("uploadId")
}

// IsPart reports whether a request sends a part of an upload.
func IsPart(r *http.Request) bool { return r.Method == http.MethodPut && IsUploadStep(r) }

// IsBeginning reports whether a request begins an upload.
func IsBeginning(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploads")
}

// IsCompletion reports whether a request completes an upload.
func IsCompletion(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

// Unfinished returns the keys of the unfinished uploads, sorted.
func (b *Bucket) Unfinished() (keys []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range b.uploads {
		keys = append(keys, u.key)
	}
	slices.Sort(keys)
	return keys
}

// AbortAll ends the unfinished uploads, as a lifecycle rule does.
func (b *Bucket) AbortAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.uploads)
}

// Keys returns those of the objects with a prefix, sorted.
func (b *Bucket) Keys(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.objects)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// addPart reports whether the request's upload exists.
func (b *Bucket) addPart(r *http.Request, part object) bool {
	number, _ := strconv.Atoi(r.URL.Query().Get("partNumber"))
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.uploads[r.URL.Query().Get("uploadId")]
	if u != nil {
		u.parts[number] = part
	}
	return u != nil
}

type completion struct {
	Part []struct {
		PartNumber int
		ETag       string
	}
}

// serveUpload handles every step but a part.
func (b *Bucket) serveUpload(w http.ResponseWriter, r *http.Request, key string) {
	var listed completion
	_ = xml.NewDecoder(r.Body).Decode(&listed) // only a completion has a body
	b.mu.Lock()
	defer b.mu.Unlock()
	id := r.URL.Query().Get("uploadId")
	switch u := b.uploads[id]; {
	case IsBeginning(r):
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", b.begin(key, r.Header))
	case id == "":
		b.listUploads(w, r.URL.Query().Get("prefix"))
	case u == nil || u.key != key:
		Refuse(http.StatusNotFound, "NoSuchUpload")(w, r)
	case IsDelete(r):
		delete(b.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	case IsCompletion(r):
		b.complete(w, r, id, listed)
	default:
		fmt.Fprintf(w, "<ListPartsResult>%s</ListPartsResult>", strings.Repeat("<Part></Part>", len(u.parts)))
	}
}

// The methods below require mu.

func (b *Bucket) begin(key string, header http.Header) (id string) {
	kept := header.Clone()
	maps.DeleteFunc(kept, func(name string, _ []string) bool {
		return name != "Content-Type" && !strings.HasPrefix(name, "X-Amz-Meta-")
	})
	if b.uploads == nil {
		b.uploads = map[string]*upload{}
	}
	b.begun++
	id = strconv.Itoa(b.begun)
	b.uploads[id] = &upload{key: key, header: kept, parts: map[int]object{}}
	return id
}

func (b *Bucket) listUploads(w http.ResponseWriter, prefix string) {
	type listed struct{ Key, UploadId string }
	var page struct {
		XMLName xml.Name `xml:"ListMultipartUploadsResult"`
		Upload  []listed
	}
	for id, u := range b.uploads {
		if strings.HasPrefix(u.key, prefix) {
			page.Upload = append(page.Upload, listed{u.key, id})
		}
	}
	_ = xml.NewEncoder(w).Encode(page) // the client reports a failure
}

func (b *Bucket) complete(w http.ResponseWriter, r *http.Request, id string, listed completion) {
	u := b.uploads[id]
	o := object{written: time.Now().UTC(), parts: len(listed.Part), header: u.header}
	var sums []byte
	for i, want := range listed.Part {
		part, sent := u.parts[want.PartNumber]
		if !sent || strings.Trim(want.ETag, `"`) != strings.Trim(part.etag(), `"`) {
			Refuse(http.StatusBadRequest, "InvalidPart")(w, r)
			return
		}
		if i < len(listed.Part)-1 && len(part.data) < minPartBytes {
			Refuse(http.StatusBadRequest, "EntityTooSmall")(w, r)
			return
		}
		o.data = append(o.data, part.data...)
		sums = append(sums, part.sum[:]...)
	}
	o.sum = md5.Sum(sums)
	if b.objects == nil {
		b.objects = map[string]object{}
	}
	b.objects[u.key] = o
	delete(b.uploads, id)
	fmt.Fprintf(w, "<CompleteMultipartUploadResult><Bucket>%s</Bucket><ETag>%s</ETag></CompleteMultipartUploadResult>", cmp.Or(b.Name, DefaultName), o.etag())
}
