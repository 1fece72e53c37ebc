package health

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestAdviceNamesAReplacedNodeByID(t *testing.T) {
	f := healthy()
	f.nodes[1].Name = "s2"
	f.nodes[2].Name = "s2"
	f.status.Members[2].Name = "s2"
	f.status.Members[2].Healthy = false
	if next := serverDown(f, seesAll).Next; !strings.Contains(next, "nodes remove c'") {
		t.Error(next)
	}
}

func TestNoAdviceToStartAReplacedServer(t *testing.T) {
	f := healthy()
	f.status.Redundancy.Unavailable = 1
	f.status.Members = append(f.status.Members, client.Member{ID: "old", Name: "c", Role: "replica"})
	if next := filesUnavailable(f, seesAll).Next; !strings.Contains(next, "--accept-data-loss old'") {
		t.Error(next)
	}
	if next := serverDown(f, seesAll).Next; strings.Contains(next, "Start") {
		t.Error(next)
	}
	f.status.Members[1].Healthy = false // it may return with the files
	if next := filesUnavailable(f, seesAll).Next; strings.Contains(next, "--accept-data-loss") {
		t.Error(next)
	}
}

func TestReplacementNeedsTheSameNameAndAddress(t *testing.T) {
	for name, down := range map[string]client.Member{
		"another address": {ID: "old", Name: "c", Addr: "elsewhere:7700", Role: "replica"},
		"another name":    {ID: "old", Name: "other", Role: "replica"},
	} {
		f := healthy()
		f.status.Redundancy.Unavailable = 1
		f.status.Members = append(f.status.Members, down)
		if next := filesUnavailable(f, seesAll).Next; strings.Contains(next, "--accept-data-loss") {
			t.Errorf("%s: %s", name, next)
		}
	}
}
