package featuretest

import (
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// s3Mock serves the bucket "work" to one access key with its session token. It insists on
// checksums and, like Google Cloud Storage, refuses to delete a missing key.
type s3Mock struct {
	*httptest.Server
	gone        atomic.Bool  // the bucket was deleted
	protected   atomic.Bool  // nothing may be deleted
	signedBytes atomic.Int64 // read by signed URLs

	mu      sync.Mutex
	objects map[string]s3Object
}

type s3Object struct {
	Key          string
	LastModified time.Time
	data         []byte
}

func newS3Mock(t *testing.T, accessKey, sessionToken string) *s3Mock {
	m := &s3Mock{objects: map[string]s3Object{}}
	m.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse := func(status int, code string) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
		}
		body, _ := io.ReadAll(r.Body)
		m.mu.Lock()
		defer m.mu.Unlock()
		key := strings.TrimPrefix(r.URL.Path, "/work/")
		object, found := m.objects[key]
		w.Header().Set("ETag", `"1"`)
		signedURL := r.Method == http.MethodGet && strings.HasPrefix(r.URL.Query().Get("X-Amz-Credential"), accessKey+"/")
		signedHeader := strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/") && r.Header.Get("X-Amz-Security-Token") == sessionToken
		switch {
		case !signedURL && !signedHeader, r.Method == http.MethodDelete && m.protected.Load():
			refuse(http.StatusForbidden, "AccessDenied")
		case m.gone.Load():
			refuse(http.StatusNotFound, "NoSuchBucket")
		case r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "":
			refuse(http.StatusBadRequest, "MissingContentMD5")
		case r.URL.Query().Has("list-type"):
			var list struct {
				XMLName  xml.Name `xml:"ListBucketResult"`
				Contents []s3Object
			}
			for _, key := range slices.Sorted(maps.Keys(m.objects)) {
				if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
					list.Contents = append(list.Contents, m.objects[key])
				}
			}
			_ = xml.NewEncoder(w).Encode(list)
		case r.Method == http.MethodPut:
			m.objects[key] = s3Object{key, time.Now().UTC(), body}
		case r.Method == http.MethodDelete && found:
			delete(m.objects, key)
			w.WriteHeader(http.StatusNoContent)
		case !found:
			refuse(http.StatusNotFound, "NoSuchKey")
		default:
			if signedURL {
				m.signedBytes.Add(int64(len(object.data)))
			}
			http.ServeContent(w, r, "", object.LastModified, strings.NewReader(string(object.data)))
		}
	}))
	t.Cleanup(m.Close)
	return m
}

// remove deletes the objects with a prefix, and returns their number.
func (m *s3Mock) remove(prefix string) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := range m.objects {
		if strings.HasPrefix(key, prefix) {
			delete(m.objects, key)
			n++
		}
	}
	return n
}
