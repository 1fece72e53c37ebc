package featuretest

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"holdfast/internal/bucket/buckettest"
)

// s3Mock serves a strict bucket to one access key with its session token.
type s3Mock struct {
	*httptest.Server
	objects     buckettest.Bucket
	gone        atomic.Bool  // the bucket was deleted
	protected   atomic.Bool  // nothing may be deleted
	signedBytes atomic.Int64 // read by signed URLs
}

func newS3Mock(t *testing.T, accessKey, sessionToken string) *s3Mock {
	m := &s3Mock{objects: buckettest.Bucket{Strict: true, SecretKey: "secret-key"}}
	m.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signedURL := r.Method == http.MethodGet && r.URL.Query().Has("X-Amz-Credential")
		allowed := buckettest.SignedBy(r, accessKey) && (signedURL || r.Header.Get("X-Amz-Security-Token") == sessionToken)
		switch {
		case !allowed, buckettest.IsDelete(r) && m.protected.Load():
			buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, r)
			return
		case m.gone.Load():
			buckettest.Refuse(http.StatusNotFound, "NoSuchBucket")(w, r)
			return
		case signedURL:
			key, _ := m.objects.Key(r)
			data, _ := m.objects.Get(key)
			m.signedBytes.Add(int64(len(data)))
		}
		m.objects.ServeHTTP(w, r)
	}))
	t.Cleanup(m.Close)
	return m
}
