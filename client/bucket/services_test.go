package bucket

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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
