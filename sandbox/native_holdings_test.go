package sandbox

import (
	"os"
	"slices"
	"testing"
)

func TestHoldings(t *testing.T) { both(t, testHoldings) }

func testHoldings(t *testing.T, r *Runtime) {
	dir := hostDir(t, 1234, 0o755, 0o644)
	spec := withMount(withMount(shell("sleep 1000 & wait"), dir, "/tmp/in", false), dir, "/tmp/out", true)
	s, _, _ := start(t, r, spec)
	var h Holdings
	eventually(t, "all three run", func() bool {
		var err error
		if h, err = s.Holdings(); err != nil {
			t.Fatal(err)
		}
		return len(h.PIDs) == 3
	})
	for _, point := range []string{"/", "/proc", "/tmp", "/tmp/in", "/tmp/out"} {
		if !slices.Contains(h.Mounts, point) {
			t.Errorf("it has no mount at %s: %q", point, h.Mounts)
		}
	}
	if !slices.Equal(h.Folders, []string{dir}) {
		t.Errorf("it may write to %q", h.Folders)
	}
	for _, group := range h.Cgroups {
		if _, err := os.Stat(group); err != nil {
			t.Error(err)
		}
	}
	if len(h.Cgroups) == 0 {
		t.Error("it has no cgroups")
	}
	s.Kill(EndCancelled)
	<-s.gone
	if h, err := s.Holdings(); err != nil || h.PIDs != nil || h.Cgroups != nil || h.Mounts != nil || h.Folders != nil {
		t.Errorf("at its end it has %+v, %v", h, err)
	}
}
