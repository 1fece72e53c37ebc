//go:build gvisor

package guest_test

import (
	"strings"
	"testing"

	"holdfast/sandbox"
)

func TestCheckpointRefusesWhatItWouldBreak(t *testing.T) {
	m := newMachine(t)
	for script, want := range map[string]string{
		"ip link add br0 type bridge && echo >/ready; sleep 600":                              "the network device br0",
		"unshare -n sh -c 'echo >/ready; sleep 600'":                                          "a network namespace",
		"touch /ns; unshare -n mount --bind /proc/self/ns/net /ns && echo >/ready; sleep 600": "a network namespace",
		"unshare -m sh -c 'echo >/ready; sleep 600'":                                          "",
	} {
		g := m.start(t, m.spec(t, script), "")
		awaitLines(t, g, "/ready", 1)
		resume, err := g.Checkpoint(t.Context(), t.TempDir())
		if err == nil {
			resume()
		}
		if saved := want == ""; saved != (err == nil) || saved != g.MayCheckpoint() || !saved && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", script, err, want)
		}
		awaitLines(t, g, "/ready", 1)
		g.Kill(sandbox.EndCancelled)
	}
}
