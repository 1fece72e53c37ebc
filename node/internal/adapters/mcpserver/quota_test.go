package mcpserver

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

func TestHintAfterATimeoutNamesTheLimit(t *testing.T) {
	r := newRetryRig(t)
	r.state.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: fsm.DefaultNamespace, Update: true, Quota: fsm.Quota{MaxTimeout: time.Minute}})
	report := r.report(r.ctx, &client.Task{ID: "t1", State: "failed", Result: &client.TaskResult{Reason: "timeout"}})
	if !strings.Contains(strings.Join(report.Hints, " "), "timeout_seconds of at most 60.") {
		t.Errorf("its hints are %q", report.Hints)
	}
}
