package sandboxes

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/sandbox"
)

func TestRefusedProcessCostsARetryOnlyAtTheTasksOwnLimit(t *testing.T) {
	const shared = "the node's tasks together reached the limit of 400"
	for name, c := range map[string]struct {
		res       sandbox.Result
		tolerates bool
		reason    sandbox.EndReason
		code      int
		message   string
	}{
		"its own":               {sandbox.Result{PIDsReached: true}, false, sandbox.EndExit, sandbox.ExitIncomplete, "raise --pids"},
		"the most for one task": {sandbox.Result{PIDsReached: true, MaxPIDs: 99}, false, sandbox.EndExit, sandbox.ExitIncomplete, "limit of 99 "},
		"the node's":            {sandbox.Result{NodePIDs: shared}, false, sandbox.EndLost, 0, shared},
		"the node's, coped":     {sandbox.Result{NodePIDs: shared}, true, sandbox.EndExit, 0, shared},
		"the node's, failed":    {sandbox.Result{NodePIDs: shared, ExitCode: 1}, true, sandbox.EndLost, 1, shared},
	} {
		c.res.Reason = sandbox.EndExit
		got := judgeLimits(c.res, &attempt.Attempt{Run: worker.Run{Spec: &fsm.Spec{TolerateLimits: c.tolerates}}})
		if got.Reason != c.reason || got.ExitCode != c.code || !strings.Contains(got.Message, c.message) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
