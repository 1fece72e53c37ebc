package waiting

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestExplainWait(t *testing.T) {
	idle := func(abilities ...string) fsm.NodeView {
		return fsm.NodeView{Registered: true, Node: fsm.Node{Name: "a", Abilities: abilities}}
	}
	small := fsm.PlanView{Workers: []fsm.WorkerView{{TotalCPUMillis: 100}}}
	for ending, nodes := range map[string][]fsm.NodeView{
		"the task wants 500": {{Registered: true, Lost: true}, {Registered: true, Node: fsm.Node{CPUMillis: 100, MemoryBytes: 1}}},

		"(seccomp); see its log, or run 'holdfast doctor sandbox' there": {idle(fsm.MissingAbility + "seccomp")},

		"wants 500":                           {idle("seccomp")},
		"cannot start sandboxes; see its log": {idle()},
		"lists 2 more)":                       {idle(), idle(), idle()},
	} {
		if got := explainWait(small, nodes, &fsm.Shape{CPUMillis: 500}); !strings.HasPrefix(got, "0 of 1 nodes fit") || !strings.HasSuffix(got, ending) {
			t.Errorf("got %q, want it to end in %q", got, ending)
		}
	}
	if got := explainWait(fsm.PlanView{}, []fsm.NodeView{idle("seccomp")}, &fsm.Shape{}); !strings.HasSuffix(got, "is set to -1") {
		t.Errorf("without any worker: got %q", got)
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

func TestTaskThatFitsNoNodeDoesNotBlameTheQuota(t *testing.T) {
	s := statetest.New(t)
	node := fsm.Node{ID: statetest.NodeID, Addr: "a:1", Incarnation: 1, FeatureLevel: fsm.FeatureLevel, CPUMillis: 4000, MemoryBytes: 1 << 30}
	s.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: node})
	s.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: fsm.DefaultNamespace, Update: true, Quota: fsm.Quota{CPUMillis: 5000}})
	spec, err := fsm.Marshal(fsm.Spec{Command: []string{"true"}})
	if err != nil {
		t.Fatal(err)
	}
	id := s.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: fsm.Shape{CPUMillis: 2000}, Spec: spec}}}).First
	s.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: id, Attempt: 1, Node: node.ID}}})
	for cpuMillis, want := range map[uint32]string{2000: client.WaitTurn, 3000: client.WaitCapacity, 4000: client.WaitQuota, 5000: client.WaitNoNode} {
		if got := ForShape(s.State, &fsm.Shape{CPUMillis: cpuMillis}); got.Code != want {
			t.Errorf("a task of %d CPU millis waits for %+v, want %s", cpuMillis, got, want)
		}
	}
	if got := ForShape(s.State, &fsm.Shape{MemoryBytes: 1 << 30, GuestKernel: true}); got.Code != client.WaitNoNode {
		t.Errorf("a task that is too large with gVisor's own memory waits for %+v", got)
	}
}

func TestGangBlamesWorkspacesOnlyIfTheyKeepItOut(t *testing.T) {
	workspace := fsm.Shape{MemoryBytes: 400 << 20, BurstCPUMillis: 1000, BurstMemoryBytes: 512 << 20}
	for name, c := range map[string]struct {
		running fsm.Shape
		blames  bool
	}{"a task": {fsm.Shape{MemoryBytes: 400 << 20}, false}, "a workspace": {workspace, true}} {
		why := ForShape(withTasks(t, c.running).State, &fsm.Shape{MemoryBytes: 400 << 20, Gang: fsm.Gang{Size: 2}})
		if !strings.Contains(why.Text, "1 of its 2 members fit") || strings.Contains(why.Text, "workspaces") != c.blames {
			t.Errorf("beside %s: %s", name, why.Text)
		}
	}
}
