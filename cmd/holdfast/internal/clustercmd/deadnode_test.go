package clustercmd

import (
	"slices"
	"strings"
	"testing"

	"holdfast/client"
)

func TestDeclareDeadKnowsRemovedNodesByName(t *testing.T) {
	nodes := []client.Node{
		{ID: "1", Name: "gone", State: "removed"},
		{ID: "2", Name: "replaced", State: "removed"}, {ID: "3", Name: "replaced", State: "lost"},
		{ID: "4", Name: "twice", State: "removed"}, {ID: "5", Name: "twice", State: "removed"},
	}
	got, err := withRemovedNodes(nodes, []string{"gone", "replaced", "2", "typo"})
	if want := []string{"1", "replaced", "2", "typo"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if _, err := withRemovedNodes(nodes, []string{"twice"}); err == nil || !strings.Contains(err.Error(), "4 or 5") {
		t.Errorf("a name of two removed nodes: %v", err)
	}
}
