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
