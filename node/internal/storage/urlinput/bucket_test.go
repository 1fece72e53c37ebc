package urlinput

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/framework/attempt"
)

const labKey = "access:secret"

func TestOverwrittenObjectIsFetchedAsSubmitted(t *testing.T) {
	for _, key := range []string{labKey, anonymous} {
		r := newRig(t)
		store := &buckettest.Versioned{Bucket: buckettest.Bucket{Name: "lab"}}
		_, store.SecretKey, _ = strings.Cut(key, ":")
		r.serveBucket(key, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Query().Has("versionId") && req.Header.Get("If-Match") != "" { // as SeaweedFS does
				buckettest.Refuse(http.StatusPreconditionFailed, "PreconditionFailed")(w, req)
				return
			}
			store.ServeHTTP(w, req)
		})
		store.Put("d/a", []byte("before"))
		store.Put("d/a", text)
		store.Put("d/b", []byte("kept"))
		store.Put("d/c", []byte("deleted"))
		single, checked, prefix := r.task("s3://lab/d/a"), r.task("s3://lab/d/a#sha256="+digestOf(text)), r.task("s3://lab/d/")
		store.Put("d/a", []byte("after"))
		store.Remove("d/c")

		single.wantContent(text)
		checked.wantContent(text)
		r.must(prefix.run())
		prefix.wantFile("in/a", text)
		prefix.wantFile("in/b", []byte("kept"))
		prefix.wantFile("in/c", []byte("deleted"))

		before := fmt.Sprintf(`"%x"`, md5.Sum([]byte("before")))
		if link, err := r.SignVersion(t.Context(), reader, single.Remote, "", before); err != nil || !strings.Contains(link, "versionId=1") {
			t.Errorf("a worker that names another version gets %s: %v", link, err)
		}
	}
}

func TestOverwrittenObjectThatIsGoneFailsItsTask(t *testing.T) {
	for _, c := range []struct {
		refused string // a query's parameter
		status  int
		want    string
	}{
		{"versions", http.StatusNotImplemented, "does not keep the submitted version"},
		{"versions", http.StatusForbidden, "may not list and read earlier versions"},
		{"versionId", http.StatusForbidden, "may not list and read earlier versions"},
	} {
		r := newRig(t)
		store := &buckettest.Versioned{Bucket: buckettest.Bucket{Name: "lab"}}
		r.serveBucket(labKey, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Query().Has(c.refused) {
				buckettest.Refuse(c.status, "Refused")(w, req)
				return
			}
			store.ServeHTTP(w, req)
		})
		store.Put("a", text)
		k := r.task("s3://lab/a")
		store.Put("a", []byte("after"))
		err := k.run()
		r.wantError(err, `"s3://lab/a": it has changed`)
		r.wantError(err, c.want)
	}
}

func TestOverwrittenObjectAtGoogle(t *testing.T) {
	r := newRig(t)
	store := &buckettest.Versioned{Bucket: buckettest.Bucket{Name: "lab"}, Google: true}
	var ignoresRequest atomic.Bool
	r.serveBucket(labKey, func(w http.ResponseWriter, req *http.Request) {
		if ignoresRequest.Load() {
			req.Header.Del("X-Amz-Interop-List-Objects-Format")
		}
		store.ServeHTTP(w, req)
	})
	store.Put("a", text)
	first, second := r.task("s3://lab/a"), r.task("s3://lab/a")
	store.Put("a", []byte("after"))
	first.wantContent(text)
	ignoresRequest.Store(true)
	err := second.run()
	r.wantError(err, `"s3://lab/a": it has changed`)
	r.wantError(err, "lists versions in an unknown format")
}

func TestDigestAcceptsAnObjectThatWasUploadedAgain(t *testing.T) {
	r := newRig(t)
	var etag atomic.Value // it depends on the parts of an upload
	etag.Store(`"a"`)
	r.serveBucket(labKey, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Query().Has("versions") {
			_, _ = io.WriteString(w, "<ListVersionsResult/>")
			return
		}
		serving(text, etag.Load().(string))(w, req)
	})
	checked, plain := r.task("s3://lab/a#sha256="+digestOf(text)), r.task("s3://lab/a")
	etag.Store(`"b-2"`)
	checked.wantContent(text)
	r.wantError(plain.run(), "has changed")
}

func TestMissingObjectBehindAKeyForAPrefix(t *testing.T) {
	r := newRig(t)
	store := &buckettest.Bucket{Name: "lab", ListPrefix: "own/"}
	r.serveBucket(labKey, store.ServeHTTP)
	_, err := r.submit("s3://lab/own/a")
	r.wantError(err, "no such object")
	_, err = r.submit("s3://lab/other/a")
	r.wantError(err, "does not exist or the key may not read it")

	store.Put("own/a", text)
	k := r.task("s3://lab/own/a")
	store.Remove("own/a")
	k.attemptUntil(func(s attempt.Status) bool { return strings.Contains(s.Waiting, "the object was deleted, or the key") })
}

func TestForbiddenObjectIsNamedAndTheOthersAreKept(t *testing.T) {
	const objects = 40
	r := newRig(t)
	store := &buckettest.Bucket{Name: "lab"}
	for i := range objects {
		store.Put(fmt.Sprintf("d/%02d", i), text)
	}
	var allowed atomic.Bool
	bucket := r.serveBucket(labKey, func(w http.ResponseWriter, req *http.Request) {
		if key, _ := store.Key(req); key == "d/03" && !allowed.Load() {
			buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
			return
		}
		store.ServeHTTP(w, req)
	})
	k := r.task("s3://lab/d/")
	bucket.take()
	for range 2 {
		k.attemptUntil(func(s attempt.Status) bool {
			hasOthers := k.Partial.Bytes() == (objects-1)*int64(len(text))
			return hasOthers && s.Code == client.WaitURL && strings.Contains(s.Waiting, `"s3://lab/d/03": its server responds with 403`)
		})
	}
	allowed.Store(true)
	r.must(k.run())
	reads := map[string]int{}
	for _, req := range bucket.take() {
		key, _ := store.Key(req)
		reads[key]++
	}
	for i := range objects {
		k.wantFile(fmt.Sprintf("in/%02d", i), text)
		if n := reads[fmt.Sprintf("d/%02d", i)]; n != 1 && i != 3 {
			t.Errorf("object %d was read %d times", i, n)
		}
	}
}

// transcoding serves the object data.csv as Google Cloud Storage does one with Content-Encoding: gzip.
func transcoding(store *buckettest.Bucket, decoded []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		switch {
		case !strings.HasSuffix(req.URL.Path, "/data.csv"):
			store.ServeHTTP(w, req)
		case req.Header.Get("Accept-Encoding") == "gzip":
			w.Header().Set("X-Goog-Stored-Content-Encoding", "gzip")
			w.Header().Set("Content-Encoding", "gzip")
			if stored, _ := store.Get("d/data.csv"); req.Method == http.MethodHead {
				w.Header().Set("Content-Length", fmt.Sprint(len(stored)))
			}
			store.ServeHTTP(w, req)
		default:
			w.Header().Set("X-Goog-Stored-Content-Encoding", "gzip")
			w.Header().Set("ETag", `W/"1"`)
			streaming(decoded)(w, req)
		}
	}
}

func TestGoogleCloudStorage(t *testing.T) {
	var stored bytes.Buffer
	encoder := gzip.NewWriter(&stored)
	_, _ = encoder.Write(text)
	r := newRig(t)
	r.must(encoder.Close())
	store := &buckettest.Bucket{Name: "lab"}
	store.Put("d/", []byte("placeholder"))
	store.Put("d/sub/", []byte("placeholder"))
	store.Put("d/sub/plain", text)
	store.Put("d/data.csv", stored.Bytes())
	bucket := r.serveBucket(labKey, transcoding(store, text))

	r.task("s3://lab/d/data.csv").wantContent(stored.Bytes())
	r.task(bucket.url + "/lab/d/data.csv").wantContent(text)
	prefix := r.task("s3://lab/d/")
	r.must(prefix.run())
	prefix.wantFile("in/data.csv", stored.Bytes())
	prefix.wantFile("in/sub/plain", text)
	if urls, err := r.pinner().Expand(t.Context(), "s3://lab/d/"); len(urls) != 2 {
		t.Errorf("the objects are %v: %v", urls, err)
	}
	for _, req := range bucket.take() {
		if strings.HasSuffix(req.URL.Path, "/plain") && req.Header.Get("Accept-Encoding") != "" {
			t.Error("a plain object may be compressed on its way")
		}
	}
}

func TestR2DecodesWithoutSayingSo(t *testing.T) {
	r, stored := newRig(t), []byte("the encoded bytes")
	store := &buckettest.Bucket{Name: "lab", SecretKey: "secret"}
	store.Put("d/data.csv", stored)
	r.serveBucket(labKey, func(w http.ResponseWriter, req *http.Request) {
		if buckettest.IsListing(req) || req.Header.Get("Accept-Encoding") == "gzip" {
			store.ServeHTTP(w, req)
			return
		}
		w.Header().Set("ETag", fmt.Sprintf(`W/"%x"`, md5.Sum(stored)))
		streaming(text)(w, req)
	})
	r.task("s3://lab/d/data.csv").wantContent(stored)
	prefix := r.task("s3://lab/d/")
	r.must(prefix.run())
	prefix.wantFile("in/data.csv", stored)
}

// useMetadataMock must come before the rig, which would otherwise have the standard address.
func useMetadataMock(t *testing.T, handler http.HandlerFunc) {
	mock := httptest.NewServer(handler)
	t.Cleanup(mock.Close)
	t.Setenv(s3.MetadataVariable, mock.URL)
	for _, other := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Setenv(other, "")
	}
}

func TestBucketWithTheServersRole(t *testing.T) {
	var attached atomic.Bool
	var issued atomic.Int32
	useMetadataMock(t, func(w http.ResponseWriter, req *http.Request) {
		switch {
		case req.Method == http.MethodPut:
			_, _ = io.WriteString(w, "imds")
		case req.Header.Get("X-Aws-Ec2-Metadata-Token") != "imds":
			w.WriteHeader(http.StatusUnauthorized)
		case !attached.Load():
			w.WriteHeader(http.StatusNotFound)
		case strings.HasSuffix(req.URL.Path, "/role"):
			issued.Add(1)
			_ = json.NewEncoder(w).Encode(map[string]any{
				"Code": "Success", "AccessKeyId": "temporary", "SecretAccessKey": "hidden", "Token": "session", "Expiration": time.Now().Add(time.Hour),
			})
		default:
			_, _ = io.WriteString(w, "role")
		}
	})
	r := newRig(t)
	store := &buckettest.Bucket{Name: "lab"}
	store.Put("a", text)
	r.serveBucket(client.InstanceRoleValue, func(w http.ResponseWriter, req *http.Request) {
		session := req.Header.Get("X-Amz-Security-Token") + req.URL.Query().Get("X-Amz-Security-Token")
		if !buckettest.SignedBy(req, "temporary") || session != "session" {
			buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
			return
		}
		store.ServeHTTP(w, req)
	})
	access, _ := r.accessTo(reader.Namespace, "lab")
	_, err := overRPC(r.Sign(t.Context(), reader, &fsm.Remote{URL: "s3://lab/a", Access: []fsm.RemoteAccess{access}}, []string{""}))
	r.wantError(err, "the credentials of the machine's role")
	if isFinal(fromServer(err)) {
		t.Error("an outage of the metadata service fails a task")
	}

	attached.Store(true)
	r.task("s3://lab/a").wantContent(text)
	c, err := r.connect(reader, access, "lab")
	r.must(err)
	r.must(c.Put(t.Context(), "b", text))
	if issued.Load() != 1 || c.Anonymous() {
		t.Errorf("the credentials were fetched %d times", issued.Load())
	}
	_, err = Bind("s3", "https://store.test", "", []byte(client.InstanceRoleValue))
	r.wantError(err, "one bucket at a time")
}

// guards P7
func TestKeysStayInTheirPrefix(t *testing.T) {
	r := newRig(t)
	store := &buckettest.Bucket{Name: "lab"}
	r.serveBucket(labKey, store.ServeHTTP)
	for _, key := range []string{`a/back\slash`, "a/https%3A%2F%2Fhost", "a/*b"} {
		store.Put(key, text)
		r.task("s3://lab/" + key).wantContent(text)
	}
	if urls, err := r.pinner().Expand(t.Context(), `s3://lab/a/\*?`); len(urls) != 1 {
		t.Errorf("a pattern with an escape matches %q: %v", urls, err)
	}
	stored := *r.task("s3://lab/a/*b").Remote
	for _, key := range []string{`a/..\b\raw`, `..\other\raw`, "a/%2e%2e%2fb"} {
		stored.URL = "s3://lab/" + key
		_, _, err := Parse(stored.URL)
		r.wantError(err, "another place")
		_, err = r.Sign(t.Context(), reader, &stored, []string{""})
		r.wantError(err, "another place")
	}
}
