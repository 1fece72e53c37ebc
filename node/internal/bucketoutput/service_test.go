package bucketoutput

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"holdfast/client/bucket/buckettest"
	"holdfast/fsm"
	"holdfast/node/internal/urlinput"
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
