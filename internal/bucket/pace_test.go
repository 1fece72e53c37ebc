package bucket

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

func openMock(t *testing.T, service http.HandlerFunc) *Bucket {
	server := httptest.NewServer(service)
	t.Cleanup(server.Close)
	b, err := Open(Config{URL: server.URL, Name: "work", Region: "auto", AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// inMemory serves without a socket, so that a test can have its own clock.
type inMemory http.HandlerFunc

func (m inMemory) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if req.Body == nil { // a server's request always has one
		req = req.Clone(req.Context())
		req.Body = http.NoBody
	}
	m(w, req)
	return w.Result(), nil
}

func openInMemory(t *testing.T, service inMemory) *Bucket {
	b, err := OpenWith(Config{URL: "http://127.0.0.1:1", Name: "work", Region: "auto", AccessKey: "a", SecretKey: "s"}, NewPacer(service))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func TestThrottledWritesSlowDownAndSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes, perSecond = 400, 20
		limit := rate.NewLimiter(perSecond, 5)
		var refused atomic.Int32
		b := openInMemory(t, func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(10 * time.Millisecond)
			if !limit.Allow() {
				refused.Add(1)
				refuse(w, http.StatusServiceUnavailable, "SlowDown")
			}
		})
		began := time.Now()
		var group errgroup.Group
		group.SetLimit(32)
		for range writes {
			group.Go(func() error { return b.Put(t.Context(), "key", []byte("x")) })
		}
		err := group.Wait()
		if took := time.Since(began); err != nil || refused.Load() > writes/4 || took > 2*writes/perSecond*time.Second || !b.Throttled() {
			t.Errorf("%d requests were refused in %v: %v", refused.Load(), took, err)
		}
		time.Sleep(2 * throttledFor)
		if b.Throttled() {
			t.Error("it counts as throttled for ever")
		}
	})
}

func TestRetryAfterIsHonouredAndThrottlingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last time.Time
		b := openInMemory(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Since(last) < 7*time.Second {
				t.Errorf("a request came after %v", time.Since(last))
			}
			last = time.Now()
			w.Header().Set("Retry-After", "7")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		if _, err := b.Get(t.Context(), "key"); !IsThrottled(err) {
			t.Errorf("got %v", err)
		}
	})
}

func TestAnOutageIsNotThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openInMemory(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
		if err := b.Put(t.Context(), "key", nil); err == nil || IsThrottled(err) || b.Throttled() {
			t.Errorf("got %v", err)
		}
	})
}

func TestThrottledListingGoesOnWhereItWas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openInMemory(t, func(w http.ResponseWriter, r *http.Request) {
			const page = "<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>t</NextContinuationToken><Contents><Key>%s</Key></Contents></ListBucketResult>"
			switch query := r.URL.Query(); {
			case query.Has("continuation-token"):
				refuse(w, http.StatusServiceUnavailable, "SlowDown")
			case query.Get("start-after") == "a":
				fmt.Fprintf(w, page, false, "b")
			default:
				fmt.Fprintf(w, page, true, "a")
			}
		})
		var keys []string
		err := b.List(t.Context(), "", func(key string, _ time.Time) { keys = append(keys, key) })
		if err != nil || !slices.Equal(keys, []string{"a", "b"}) {
			t.Errorf("listed %v: %v", keys, err)
		}
	})
}

func TestRemoveAll(t *testing.T) {
	var keys []string
	for i := range 2000 {
		keys = append(keys, fmt.Sprint("key", i))
	}
	for locked, want := range map[string]int{"/key7": len(keys) - 1, "": 0} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int32
			b := openInMemory(t, func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				time.Sleep(20 * time.Millisecond)
				if strings.HasSuffix(r.URL.Path, locked) {
					refuse(w, http.StatusForbidden, "AccessDenied")
					return
				}
				w.WriteHeader(http.StatusNoContent)
			})
			began := time.Now()
			removed, err := b.RemoveAll(t.Context(), slices.Values(keys))
			if len(removed) != want || !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "delete s3://work/key") {
				t.Errorf("removed %d: %v", len(removed), err)
			}
			if took := time.Since(began); took > 2*time.Second || want == 0 && requests.Load() > 2*maxFailuresInARow {
				t.Errorf("%d requests took %v", requests.Load(), took)
			}
		})
	}
}

func TestCheckVersions(t *testing.T) {
	const expiry = "<Status>Enabled</Status><NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
	for name, c := range map[string]struct {
		versioning, versionID, rule string // an empty versioning may not be read
		ok                          bool
	}{
		"not versioned":             {"Suspended", "null", "", true},
		"no rule":                   {"Enabled", "", "", false},
		"known only from a write":   {"", "v1", "", false},
		"a rule for all":            {"Enabled", "v1", expiry, true},
		"a rule for the prefix":     {"Enabled", "v1", expiry + "<Filter><Prefix>holdfast/</Prefix></Filter>", true},
		"a rule for another prefix": {"Enabled", "v1", expiry + "<Filter><Prefix>logs/</Prefix></Filter>", false},
		"a disabled rule":           {"Enabled", "v1", strings.Replace(expiry, "Enabled", "Disabled", 1), false},
	} {
		b := openMock(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			switch query := r.URL.Query(); {
			case r.Method == http.MethodPut:
				w.Header().Set("X-Amz-Version-Id", c.versionID)
			case query.Has("versioning") && c.versioning == "":
				refuse(w, http.StatusForbidden, "AccessDenied")
			case query.Has("versioning"):
				fmt.Fprintf(w, "<VersioningConfiguration><Status>%s</Status></VersioningConfiguration>", c.versioning)
			case c.rule == "":
				refuse(w, http.StatusNotFound, "NoSuchLifecycleConfiguration")
			default:
				fmt.Fprintf(w, "<LifecycleConfiguration><Rule>%s</Rule></LifecycleConfiguration>", c.rule)
			}
		})
		ctx := t.Context()
		if err := errors.Join(b.Put(ctx, "key", nil), b.CheckVersions(ctx, "holdfast/c/")); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
