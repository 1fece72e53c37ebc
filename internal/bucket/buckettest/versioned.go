package buckettest

import (
	"bytes"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Versioned is a Bucket that keeps every version which its own Put has stored.
type Versioned struct {
	Bucket
	// Google lists versions as Google Cloud Storage does, unless a request asks for Amazon's format.
	Google bool

	history  sync.Mutex
	versions map[string][]object // oldest first; an index is an ID
}

// Put stores a new version of an object.
func (v *Versioned) Put(key string, data []byte) {
	v.Bucket.Put(key, data)
	o, _ := v.object(key)
	v.history.Lock()
	defer v.history.Unlock()
	if v.versions == nil {
		v.versions = map[string][]object{}
	}
	v.versions[key] = append(v.versions[key], o)
}

func (v *Versioned) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.history.Lock()
	versions := maps.Clone(v.versions)
	v.history.Unlock()
	key, ours := v.Key(r)
	query := r.URL.Query()
	id, err := strconv.Atoi(query.Get("versionId"))
	switch refuse := v.refusal(r); {
	case refuse != nil:
		refuse(w, r)
	case ours && query.Has("versions") && v.Google && r.Header.Get("X-Amz-Interop-List-Objects-Format") != "enabled":
		_, _ = io.WriteString(w, "<ListBucketResult><Name/><Prefix/><Marker/><GenerationMarker/><IsTruncated>false</IsTruncated></ListBucketResult>")
	case ours && query.Has("versions"):
		listVersions(w, versions, query.Get("prefix"))
	case !ours || !query.Has("versionId"):
		v.Bucket.ServeHTTP(w, r)
	case err != nil || id < 0 || id >= len(versions[key]):
		Refuse(http.StatusNotFound, "NoSuchVersion")(w, r)
	default:
		o := versions[key][id]
		w.Header().Set("ETag", o.etag())
		http.ServeContent(w, r, "", o.written, bytes.NewReader(o.data))
	}
}

// listVersions sends one page, with each key's newest version first.
func listVersions(w http.ResponseWriter, versions map[string][]object, prefix string) {
	type listed struct {
		Key, ETag    string
		ID           int `xml:"VersionId"`
		Size         int
		LastModified time.Time
	}
	var page struct {
		XMLName xml.Name `xml:"ListVersionsResult"`
		Version []listed
	}
	for _, key := range slices.Sorted(maps.Keys(versions)) {
		for id, o := range slices.Backward(versions[key]) {
			if strings.HasPrefix(key, prefix) {
				page.Version = append(page.Version, listed{key, o.etag(), id, len(o.data), o.written})
			}
		}
	}
	_ = xml.NewEncoder(w).Encode(page) // the client reports a failure
}
