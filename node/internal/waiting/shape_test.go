package waiting

import (
	"strings"
	"testing"

	"holdfast/fsm"
)

func TestExplainWait(t *testing.T) {
	idle := func(abilities ...string) fsm.NodeView {
		return fsm.NodeView{Registered: true, Node: fsm.Node{Name: "a", Abilities: abilities}}
	}
	small := fsm.PlanView{Workers: []fsm.WorkerView{{TotalCPUMillis: 100}}}
	for ending, nodes := range map[string][]fsm.NodeView{
		"the task wants 500": {{Registered: true, Lost: true}, {Registered: true, Node: fsm.Node{CPUMillis: 100, MemoryBytes: 1}}},

		"(seccomp); see its log, or run 'holdfast doctor sandbox' there": {idle(fsm.MissingAbility + "seccomp")},

		"is set to -1":                        {idle("seccomp")},
		"cannot start sandboxes; see its log": {idle()},
		"lists 2 more)":                       {idle(), idle(), idle()},
	} {
		if got := explainWait(small, nodes, &fsm.Shape{CPUMillis: 500}); !strings.HasPrefix(got, "0 of 1 nodes fit") || !strings.HasSuffix(got, ending) {
			t.Errorf("got %q, want it to end in %q", got, ending)
		}
	}
}

func TestWaitNamesDrainingNodes(t *testing.T) {
	node := func(name, zone string) fsm.NodeView {
		desc := fsm.Node{Name: name, CPUMillis: 1000, MemoryBytes: 1, Labels: []fsm.Label{{Key: "zone", Value: zone}}}
		return fsm.NodeView{Registered: true, Draining: true, Node: desc}
	}
	a, b := node("a", "x"), node("b", "x")
	shape := &fsm.Shape{Constraints: []fsm.Constraint{{Key: "zone", Op: fsm.In, Values: []string{"x"}}}}
	for ending, nodes := range map[string][]fsm.NodeView{
		"1 lacks label zone=x":                          {node("elsewhere", "y")},
		"zone=x; node a is draining":                    {a, node("elsewhere", "y")},
		"; nodes a, b are draining":                     {a, b},
		"; nodes a, b, a, b, a and 2 more are draining": {a, b, a, b, a, b, a},
	} {
		if got := explainWait(fsm.PlanView{Workers: []fsm.WorkerView{{}}}, nodes, shape); !strings.HasSuffix(got, ending) {
			t.Errorf("got %q, want it to end in %q", got, ending)
		}
	}
}
