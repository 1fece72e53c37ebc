package bucketoutput

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/storage/urlinput"
)

func TestProbeNeedsAKeyThatReads(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refusesHead, listsOnlyPrefix bool
		want                         error
	}{
		"all rights":              {},
		"no reading":              {refusesHead: true, want: errUnreadable},
		"missing keys are hidden": {refusesHead: true, listsOnlyPrefix: true},
	} {
		r := newRig(t)
		r.on(func(w http.ResponseWriter, req *http.Request) bool {
			listsOutside := req.Method == http.MethodGet && !strings.HasPrefix(req.URL.Query().Get("prefix"), "out/")
			refused := c.refusesHead && req.Method == http.MethodHead || c.listsOnlyPrefix && listsOutside
			if refused {
				buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
			}
			return refused
		})
		d := must(r.open(urlinput.Reader{Namespace: "default"}, fsm.RemoteAccess{}, testURL))(t)
		if err := d.tryRights(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		r.expectNothingUnfinished()
	}
}

func TestProbeSendsAPart(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.on(func(w http.ResponseWriter, req *http.Request) bool {
		if !buckettest.IsPart(req) {
			return false
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s may not perform kms:Decrypt</Message></Error>", req.URL.Query().Get("X-Amz-Signature"))
		return true
	})
	d := must(r.open(urlinput.Reader{Namespace: "default"}, fsm.RemoteAccess{}, testURL))(t)
	err := d.tryRights(t.Context())
	if got := explain(err, fsm.RemoteAccess{Secret: "s3"}); !isRefusal(err) || got != `secret "s3": the key needs kms:Decrypt on the bucket's KMS key` {
		t.Errorf("got %s", got)
	}
	r.expectNothingUnfinished()
}
