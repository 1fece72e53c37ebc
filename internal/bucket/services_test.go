package bucket

import (
	"crypto/md5"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/internal/bucket/buckettest"
)

func TestLostQuorumIsAnOutage(t *testing.T) {
	for _, code := range []string{"SlowDownRead", "SlowDownWrite"} {
		synctest.Test(t, func(t *testing.T) {
			b := openInMemory(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Retry-After", "60")
				refuse(w, http.StatusServiceUnavailable, code)
			})
			began := time.Now()
			err := b.Put(t.Context(), "key", nil)
			if IsThrottled(err) || b.Throttled() || !strings.Contains(fmt.Sprint(err), "quorum") || time.Since(began) > maxRetryAfter {
				t.Errorf("%s: %v, after %v", code, err, time.Since(began))
			}
		})
	}
}

func TestVersionIDsWithoutVersioningAreNoFault(t *testing.T) {
	for name, c := range map[string]struct {
		url    string
		status int // of the question about versioning
		warns  bool
	}{
		"never enabled":      {"https://store.test", http.StatusOK, false},
		"not implemented":    {"https://store.test", http.StatusNotImplemented, false},
		"R2's object token":  {"https://account.eu.r2.cloudflarestorage.com", http.StatusForbidden, false},
		"another's such key": {"https://store.test", http.StatusForbidden, true},
	} {
		service := inMemory(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPut:
				w.Header().Set("X-Amz-Version-Id", "7e6b1a")
			case !r.URL.Query().Has("versioning"):
				refuse(w, http.StatusNotFound, "NoSuchLifecycleConfiguration")
			case c.status == http.StatusOK:
				fmt.Fprint(w, "<VersioningConfiguration/>")
			default:
				refuse(w, c.status, "Refused")
			}
		})
		b, err := OpenWith(Config{URL: c.url, Name: "work", Region: "auto", AccessKey: "a", SecretKey: "s"}, NewPacer(service))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Put(t.Context(), "key", nil); err != nil {
			t.Fatal(err)
		}
		if err := b.CheckVersions(t.Context(), "holdfast/"); (err != nil) != c.warns {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPublicLinkGoesWhereRequestsGo(t *testing.T) {
	for _, c := range []Config{
		{URL: "https://s3.amazonaws.com", Name: "lab", Region: "eu-west-1"},
		{URL: "https://s3.amazonaws.com", Name: "lab.data", Region: "eu-west-1"},
		{URL: "https://storage.googleapis.com", Name: "lab", Region: "auto"},
		{URL: "http://store.test:9000", Name: "lab", Region: "us-east-1"},
	} {
		var asked string
		b, err := OpenWith(c, NewPacer(inMemory(func(w http.ResponseWriter, r *http.Request) {
			asked = r.URL.String()
			w.WriteHeader(http.StatusNotFound)
		})))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = b.Stat(t.Context(), "d/a b+c") // only its request matters
		if link, err := b.SignGet(t.Context(), "d/a b+c", time.Minute); link != asked || err != nil {
			t.Errorf("the link is %s, but a request goes to %s: %v", link, asked, err)
		}
	}
}

func TestWalkLevelSkipsWhatIsBelowDirectories(t *testing.T) {
	var store buckettest.Bucket
	var want []string
	for i := range buckettest.KeysPerPage {
		store.Put(fmt.Sprintf("run/%04d.fq", i), nil)
		store.Put(fmt.Sprintf("run/%04d/a", i/2), nil)
		store.Put(fmt.Sprintf("run/%04d/b/c", i/2), nil)
		want = append(want, fmt.Sprintf("run/%04d.fq", i), fmt.Sprintf("run/%04d/", i/2))
	}
	var got []string
	err := openMock(t, store.ServeHTTP).WalkLevel(t.Context(), "run/", func(entry minio.ObjectInfo) error {
		got = append(got, entry.Key)
		return nil
	})
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, slices.Compact(want)) {
		t.Errorf("%d entries: %v", len(got), err)
	}
}

func TestFindVersion(t *testing.T) {
	for _, google := range []bool{false, true} {
		store := buckettest.Versioned{Google: google}
		store.Put("key", []byte("first"))
		store.Put("key", []byte("second"))
		store.Put("key2", []byte("another's"))
		b := openMock(t, store.ServeHTTP)
		for content, want := range map[string]string{"first": "0", "second": "1", "another's": ""} {
			if id, err := b.FindVersion(t.Context(), "key", fmt.Sprintf(`"%x"`, md5.Sum([]byte(content)))); id != want || err != nil {
				t.Errorf("Google %t: %s has the version %q: %v", google, content, id, err)
			}
		}
	}
}

func TestWebPacerSendsNothingDuringAPause(t *testing.T) {
	const date = "Sun, 09 Sep 2001 01:46:"
	for name, c := range map[string]struct {
		status int
		header http.Header
		want   time.Duration
	}{
		"seconds":        {429, http.Header{"Retry-After": {"90"}}, 90 * time.Second},
		"a date":         {503, http.Header{"Retry-After": {date + "50 GMT"}, "Date": {date + "10 GMT"}}, 40 * time.Second},
		"RateLimit":      {429, http.Header{"Ratelimit": {`"resolvers";r=0;t=280`}}, 280 * time.Second},
		"a wrong header": {429, http.Header{"Retry-After": {"1700000000"}}, maxWebRetryAfter},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			pacer := NewWebPacer(inMemory(func(w http.ResponseWriter, _ *http.Request) {
				requests++
				maps.Copy(w.Header(), c.header)
				w.WriteHeader(c.status)
			}))
			send := func() error {
				_, err := pacer.RoundTrip(httptest.NewRequest(http.MethodGet, "https://host.test/", nil))
				return err
			}
			began := time.Now()
			paused, _ := errors.AsType[*PausedError](errors.Join(send(), send()))
			if paused == nil || paused.Until.Sub(began) != c.want || requests != 1 {
				t.Fatalf("%s: %v, after %d requests", name, paused, requests)
			}
			time.Sleep(c.want - maxWebWait)
			if err := send(); err != nil || time.Since(began) != c.want {
				t.Errorf("%s: %v, after %v", name, err, time.Since(began))
			}
		})
	}
}
