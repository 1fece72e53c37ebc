package linux

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestLandlockWithoutSignalScope(t *testing.T) {
	for refusal, want := range map[error]int{nil: 6, unix.EINVAL: 5, unix.EMFILE: 6} {
		got := usableLandlock(6, func(a unix.LandlockRulesetAttr) error {
			if a.Scoped&unix.LANDLOCK_SCOPE_SIGNAL != 0 {
				return refusal
			}
			return nil
		})
		if got != want {
			t.Errorf("with %v: ABI %d, want %d", refusal, got, want)
		}
	}
}
