package worker

import (
	"strings"
	"testing"

	"holdfast/fsm"
)

func TestSuccessNeedsItsLog(t *testing.T) {
	success, failure := Exit{Reason: fsm.EndExit}, Exit{Reason: fsm.EndExit, Code: 3}
	fullDisk := OutputSummary{Truncated: true, Problem: "full", DiskFailed: true}
	for name, c := range map[string]struct {
		exit Exit
		spec fsm.Spec
		kept OutputSummary
		want Exit
	}{
		"a full disk":             {success, fsm.Spec{}, fullDisk, Exit{Reason: fsm.EndLost}},
		"a share that is used up": {success, fsm.Spec{}, OutputSummary{Truncated: true, Problem: "share", CrowdedOut: true}, Exit{Reason: fsm.EndExit, Code: 125}},
		"a whole log":             {success, fsm.Spec{}, OutputSummary{}, success},
		"one over its limit":      {success, fsm.Spec{}, OutputSummary{Truncated: true, Problem: "output_bytes"}, success},
		"a cut that is accepted":  {success, fsm.Spec{OnOutputLimit: fsm.OutputTruncate}, fullDisk, success},
		"a command that failed":   {failure, fsm.Spec{}, fullDisk, failure},
		"a workspace":             {success, fsm.Spec{Workspace: "dev"}, fullDisk, success},
		"a dismissed service":     {Exit{Reason: fsm.EndExit, Dismissed: true}, fsm.Spec{}, fullDisk, success},
	} {
		got := judgeLog(c.exit, &c.spec, c.kept)
		withheld := c.want.Reason != c.exit.Reason || c.want.Code != c.exit.Code
		if got.Reason != c.want.Reason || got.Code != c.want.Code || strings.Contains(got.Message, "--on-output-limit") != withheld {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
