package clustercmd

import (
	"testing"

	"holdfast/client"
)

func TestRemovedNodeHasNoRole(t *testing.T) {
	for state, want := range map[string]string{"ready": "worker", "lost": "worker", "removed": ""} {
		if got := presentRole(&client.Node{State: state, Role: "worker"}); got != want {
			t.Errorf("%s: got %q, want %q", state, got, want)
		}
	}
}
