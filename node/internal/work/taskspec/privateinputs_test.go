package taskspec

import (
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

// Below the level, a node of the previous release may show the digests.
func TestInputsAreCalledPrivateOnlyFromTheirLevel(t *testing.T) {
	for level, want := range map[uint32]bool{fsm.PrivateInputsLevel - 1: false, fsm.PrivateInputsLevel: true} {
		s := &Admitter{Host: statetest.NewAt(t, level).Host()}
		if got := s.InputLimits().Private; got != want {
			t.Errorf("at level %d: %t", level, got)
		}
	}
}
