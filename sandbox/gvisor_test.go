package sandbox

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGVisorVersionIsTheOneThatIsBuilt(t *testing.T) {
	module, err := os.ReadFile("../.ci/gvisor/go.mod")
	if err != nil || !strings.Contains(string(module), "gvisor.dev/gvisor "+GVisorVersion) {
		t.Errorf(".ci/gvisor/go.mod does not require %s: %v", GVisorVersion, err)
	}
}

// guards P11
func TestStampTellsWhatChanged(t *testing.T) {
	g := &Guest{runtime: &GVisor{programDigest: "1"}, spec: Spec{Mounts: []Mount{{Target: "/data"}}, Limits: Limits{MemoryBytes: 1 << 30}}}
	for want, change := range map[string]func(*stamp){
		"":                  func(*stamp) {},
		"version of gVisor": func(s *stamp) { s.GVisor = "v0" },
		"build of holdfast": func(s *stamp) { s.Program = "0" },
		"mounts":            func(s *stamp) { s.Mounts = nil },
		"memory limit":      func(s *stamp) { s.MemoryBytes *= 2 },
	} {
		saved := g.stamp()
		change(&saved)
		text, _ := json.Marshal(saved)
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, stampFile), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := g.checkStamp(dir); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error about %q", err, want)
		}
	}
}
