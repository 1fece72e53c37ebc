package bucketoutput

import (
	"errors"
	"net/http"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
)

func TestRestoredTaskWaitsForTheTakeOver(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	must(0, Hook(t.Context(), r.start(false)))(t)
	must(0, Hook(t.Context(), r.start(false, func(spec *fsm.Spec) { spec.OutputTo = nil })))(t)

	r.admittedBy = "original"
	restored, files := r.start(true), filesOf(t, map[string]string{"a": "new"})
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		t.Errorf("a drill sent %s %s", req.Method, req.URL.Path)
		return false
	})
	err := Hook(t.Context(), restored)
	if outage, ok := errors.AsType[*attempt.Outage](err); !ok || outage.Code != client.WaitRestore {
		t.Errorf("its start: %v", err)
	}
	if _, err := r.upload(restored, files); !errors.As(err, new(*Fault)) {
		t.Errorf("its upload: %v", err)
	}

	r.intercept.Store(nil)
	r.state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: fsm.RestoredOutputsSetting, JSON: "true"}}})
	must(0, Hook(t.Context(), restored))(t)
	must(r.upload(restored, files))(t)
	r.expect("a", "new")
}
