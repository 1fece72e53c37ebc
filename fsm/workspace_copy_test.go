package fsm

import (
	"slices"
	"testing"
)

func TestReplacedCopyNamesItsNode(t *testing.T) {
	for copyID, replaced := range map[string]bool{"c1": false, "c2": true} {
		r := newLatestRig(t, Limits{})
		first := r.openDev()
		r.report(first, 1, "n1", AttemptResult{Reason: EndExit})
		second := r.ok(CmdStartWorkspace, r.startCommand("user:alice", first)).First
		if !r.assign(second, 1, "n1") {
			t.Fatalf("not assigned: %+v", r.task(second))
		}

		open := OpenWorkspace{By: WorkspaceAttempt{Key: "default/dev", Task: second, Attempt: 1}, Copy: copyID, Damaged: replaced}
		applied := r.batch(cmd(t, CmdOpenWorkspace, RequestID{}, open))
		named := slices.Contains(applied.Changes, Change{Kind: ChangeCopies, Node: "n1"})
		if applied.Results[0].Code != OK || named != replaced {
			t.Errorf("opening %s after c1: %+v", copyID, applied)
		}
	}
}
