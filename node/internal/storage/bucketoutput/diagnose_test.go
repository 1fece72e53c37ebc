package bucketoutput

import (
	"net/http"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/storage/urlinput"
)

func TestDiagnosisNamesTheRequestThatFails(t *testing.T) {
	t.Parallel()
	for want, refused := range map[string]func(*http.Request) bool{
		"":                                      func(*http.Request) bool { return false },
		"list objects":                          buckettest.IsListing,
		"complete an upload":                    buckettest.IsCompletion,
		"look an object up":                     func(r *http.Request) bool { return r.Method == http.MethodHead },
		"send a part by a link, read by a link": func(r *http.Request) bool { return r.URL.Query().Has("X-Amz-Signature") },
		"write an object, begin an upload":      func(r *http.Request) bool { return r.Method == http.MethodPut || r.Method == http.MethodPost },
	} {
		r := newRig(t)
		r.bucket.Put("out/input", []byte("the user's"))
		r.on(func(w http.ResponseWriter, req *http.Request) bool {
			if refused(req) {
				buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
			}
			return refused(req)
		})
		d := must(r.open(urlinput.Reader{}, fsm.RemoteAccess{}, testURL))(t)
		report := diagnose(t.Context(), d.bucket, d.prefix)
		var failed []string
		for _, check := range report.Checks {
			if check.Status == "failed" {
				failed = append(failed, check.Request)
			}
			lacksRemedy := check.Status == "failed" && !strings.HasPrefix(check.Remedy, "allow s3:")
			readsNothing := check.Request == "look an object up" && check.Status == "skipped"
			if lacksRemedy || readsNothing {
				t.Errorf("%s: %+v", want, check)
			}
		}
		if strings.Join(failed, ", ") != want || r.bucket.Len() != 1 {
			t.Errorf("%s: %+v, which leaves %q and %q", want, report, r.bucket.Keys(""), r.bucket.Unfinished())
		}
	}
}

func TestDiagnosisFindsLostMetadata(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bucket.SecretKey = "" // the requests are changed on their way
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		req.Header.Del("X-Amz-Meta-Holdfast-Probe")
		return false
	})
	d := must(r.open(urlinput.Reader{}, fsm.RemoteAccess{}, testURL))(t)
	var failed []string
	for _, check := range diagnose(t.Context(), d.bucket, d.prefix).Checks {
		if check.Status == "failed" {
			failed = append(failed, check.Error)
		}
	}
	if len(failed) != 1 || !strings.Contains(failed[0], "drops the x-amz-meta headers") {
		t.Errorf("the failures are %q", failed)
	}
}
