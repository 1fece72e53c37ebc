package hostmounts

import (
	"testing"

	"holdfast/fsm"
)

// A task that is postponed for a node that can never take it would wait for ever.
func TestOnlyANodeThatCouldRunTheTaskIsAsked(t *testing.T) {
	shape := fsm.Shape{CPUMillis: 2000, MemoryBytes: 1 << 30, Constraints: []fsm.Constraint{{Key: "lab", Op: fsm.Exists}}}
	for name, c := range map[string]struct {
		change func(*fsm.NodeView)
		asked  bool
	}{
		"busy":              {func(n *fsm.NodeView) { n.UsedCPUMillis = 2000 }, true},
		"closed":            {func(n *fsm.NodeView) { n.Draining, n.Cordoned = true, true }, true},
		"lost":              {func(n *fsm.NodeView) { n.Lost = true }, false},
		"too few CPUs":      {func(n *fsm.NodeView) { n.CPUMillis = 1000 }, false},
		"too little memory": {func(n *fsm.NodeView) { n.MemoryBytes = 1 << 20 }, false},
		"without the label": {func(n *fsm.NodeView) { n.Labels = nil }, false},
	} {
		node := fsm.NodeView{Registered: true, Node: fsm.Node{CPUMillis: 2000, MemoryBytes: 2 << 30, Labels: []fsm.Label{{Key: "lab", Value: "a"}}}}
		c.change(&node)
		if asked := couldRun(&node, &shape); asked != c.asked {
			t.Errorf("%s: asked is %t", name, asked)
		}
	}
}
