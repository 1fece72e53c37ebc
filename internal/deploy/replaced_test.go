package deploy

import (
	"slices"
	"testing"

	"holdfast/client"
)

func TestPredecessors(t *testing.T) {
	server := &machine{spec: Host{Name: "a", Role: Server}, sshIP: "10.0.0.1", nodeID: "a2"}
	worker := &machine{spec: Host{Name: "w", Role: Worker}, sshIP: "192.168.1.2"} // it has not joined yet
	f := &Fleet{machines: []*machine{server, worker}}
	nodes := []client.Node{
		{ID: "a0", Name: "a", Addr: "10.0.0.1:7700", Role: "voter", State: "removed"},
		{ID: "a1", Name: "renamed", Addr: "10.0.0.1:7700", Role: "voter", State: "lost"},
		{ID: "a2", Name: "a", Addr: "10.0.0.1:7700", Role: "voter", State: "ready"},
		{ID: "same name", Name: "a", Addr: "10.0.0.9:7700", Role: "voter", State: "lost"},
		{ID: "w1", Name: "w", Addr: "192.168.1.2:7700", Role: "worker", State: "lost"},
		{ID: "other site", Name: "x", Addr: "192.168.1.2:7700", Role: "worker", State: "lost"},
	}
	for m, want := range map[*machine]string{server: "a1", worker: "w1"} {
		if got := f.predecessors(m, nodes); !slices.EqualFunc(got, []string{want}, func(n client.Node, id string) bool { return n.ID == id }) {
			t.Errorf("%s: got %+v, want %s", m.spec.Name, got, want)
		}
	}
}
