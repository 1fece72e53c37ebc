package clusterapi

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/api/internal/core"
)

func TestPreviewRefusesKeepEndedBelowItsLevel(t *testing.T) {
	b := &backupRoutes{Routes: &Routes{state: fsm.New(fsm.Limits{FeatureLevel: fsm.KeepEndedLevel - 1})}, previewing: make(chan struct{}, 1)}
	_, err := b.previewRestore(t.Context(), &core.Call{}, &RestoreParams{KeepEnded: true})
	if err == nil || !strings.Contains(err.Error(), "needs feature level 13") {
		t.Errorf("the preview of a restore that would be refused: %v", err)
	}
}
