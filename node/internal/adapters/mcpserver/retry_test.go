package mcpserver

import (
	"strings"
	"testing"

	"holdfast/node/internal/framework/statetest"
)

func TestRetryOfWaitsForTheLastOldNode(t *testing.T) {
	r := newRetryRig(t)
	r.host = statetest.NewAt(t, 12).Host()
	_, err := r.retriedItems(r.ctx, submitTaskArgs{RetryOf: "j1"})
	if err == nil || !strings.Contains(err.Error(), "retry_of needs feature level 13") {
		t.Errorf("got %v", err)
	}
}
