package clustercmd

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestNameMeansTheLiveNode(t *testing.T) {
	nodes := []client.Node{
		{ID: "1", Name: "spot", State: "lost"}, {ID: "2", Name: "spot", State: "draining"}, {ID: "3", Name: "spot", State: "removed"},
		{ID: "4", Name: "down", State: "lost"},
		{ID: "5", Name: "twice", State: "ready"}, {ID: "6", Name: "twice", State: "ready"},
	}
	for name, want := range map[string]string{"spot": "2", "down": "4", "twice": "5 6", "none": ""} {
		if got := strings.Join(nodesNamed(nodes, name, isLost), " "); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}
