package bucketoutput

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/internal/bucket/buckettest"
)

func TestProgressCountsWithinAPart(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	u := newUploader(r.start(false), fewTimes)
	var parts atomic.Int32
	r.on(func(w http.ResponseWriter, req *http.Request) bool {
		if !buckettest.IsPart(req) || parts.Add(1) > 1 {
			return false
		}
		_, err := io.CopyN(io.Discard, req.Body, 1<<19)
		if got := u.progress.String(); err != nil || strings.HasPrefix(got, "0.0 ") {
			t.Errorf("halfway: %s, %v", got, err)
		}
		buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
		return true
	})
	must(u.upload(t.Context(), filesOf(t, map[string]string{"a": strings.Repeat("x", 1<<20)})))(t)
	if got := u.progress.String(); got != "1.0 of 1.0 MiB" {
		t.Errorf("after a second try: %s", got)
	}
}
