package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/bucket/buckettest"
)

func TestLookupWaitsOnlyWhileItIsThrottled(t *testing.T) {
	const lasts = 20 * time.Second
	for name, c := range map[string]struct {
		method, code, failure string // no method is all
	}{
		"throttled":            {"", "SlowDown", ""},
		"only HEAD is refused": {http.MethodHead, "SlowDown", ""},
		"an outage":            {"", "ServiceUnavailable", "ServiceUnavailable"},
		"a lost quorum":        {"", "SlowDownRead", "quorum"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var store buckettest.Bucket
			store.Put("key", []byte("abc"))
			began := time.Now()
			b := openInMemory(t, func(w http.ResponseWriter, r *http.Request) {
				if time.Since(began) < lasts && strings.HasPrefix(r.Method, c.method) {
					buckettest.Refuse(http.StatusServiceUnavailable, c.code)(w, r)
					return
				}
				store.ServeHTTP(w, r)
			})
			info, err := b.Stat(t.Context(), "key")
			if (info.Size == 3) != (c.failure == "") || !strings.Contains(fmt.Sprint(err), c.failure) || IsThrottled(err) {
				t.Errorf("%s: %v, after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestOnlyAListingConfirmsThatADeniedObjectIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := buckettest.Bucket{ListPrefix: "own/"}
		store.Put("own/missing.old", nil)
		store.Put("own/secret", nil)
		b := openInMemory(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.HasSuffix(r.URL.Path, "/secret"):
				buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, r)
			case r.URL.Query().Get("prefix") == "own/in-an-outage":
				buckettest.Refuse(http.StatusInternalServerError, "InternalError")(w, r)
			default:
				store.ServeHTTP(w, r)
			}
		})
		for key, want := range map[string]struct {
			missing, denied bool
			text            string
		}{
			"own/missing":      {true, false, "does not exist"},
			"own/secret":       {false, true, "Denied"},
			"other/missing":    {false, true, "does not exist or the key may not read it"},
			"own/in-an-outage": {false, false, "InternalError"},
		} {
			_, statErr := b.Stat(t.Context(), key)
			for _, err := range []error{statErr, b.Readable(t.Context(), key)} {
				if errors.Is(err, fs.ErrNotExist) != want.missing || errors.Is(err, fs.ErrPermission) != want.denied || !strings.Contains(fmt.Sprint(err), want.text) {
					t.Errorf("%s: %v", key, err)
				}
			}
			if _, err := b.GetUnchanged(t.Context(), key, "etag", 0); errors.Is(err, ErrChanged) != want.missing {
				t.Errorf("%s with an ETag: %v", key, err)
			}
		}
	})
}
