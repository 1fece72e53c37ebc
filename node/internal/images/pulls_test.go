package images

import (
	"errors"
	"testing"
	"testing/synctest"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/share"
)

// guards P10
func TestPullWaitsForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{pulls: share.NewPool("image pulls", 1)}
		if _, err := s.pulls.TryTake(share.Claim{Namespace: "team"}); err != nil {
			t.Fatal(err)
		}
		a := new(attempt.Attempt)
		a.Spec = &fsm.Spec{Shape: fsm.Shape{Namespace: "team"}}
		err := s.pull(t.Context(), a, nil)
		if full, ok := errors.AsType[*share.FullError](err); !ok || full.Held != 1 || final(err) {
			t.Errorf("a pull beyond the namespace's share: %v", err)
		}
	})
}
