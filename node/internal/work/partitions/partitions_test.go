package partitions

import (
	"slices"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/framework/statetest"
)

func TestBadPartitionsAreRefused(t *testing.T) {
	for fields, want := range map[string]string{
		`"paths":["data"]`:                      "paths",
		`"paths":["/data:ro"]`:                  "paths",
		`"constraints":[{"key":"a","op":"in"}]`: "constraints",
		`"constraints":[{"key":"a","op":"is"}]`: "constraints",
		`"memory_per_cpu":"4000"`:               "memory_per_cpu",
		`"home":"yes"`:                          "home",
		`"time":"2h","max_time":"1h"`:           "max_time",
		`"preemptible":true,"grace":"3m"`:       "grace",
		`"nodes":"a"`:                           "nodes",
	} {
		_, err := settings.Parse(setting.Name, []byte(`[{"name":"p",`+fields+`}]`))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", fields, err)
		}
	}
}

func TestNodesAreInThePartitionsThatTheyMatch(t *testing.T) {
	r := statetest.New(t)
	r.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Name: "a", Addr: "n:1", CPUMillis: 8000, MemoryBytes: 8 << 30, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
		Labels: []fsm.Label{{Key: "rack", Value: "1"}},
	}})
	state := r.Host().State
	if got := List(state).Nodes[0].Partitions; !slices.Equal(got, []string{"batch"}) {
		t.Errorf("without the setting, the node is in %q", got)
	}
	row, err := settings.Parse(setting.Name, []byte(`[{"name":"all"},{"name":"gpu","constraints":[{"key":"gpu","op":"exists"}]},
		{"name":"old","constraints":[{"key":"rack","op":"in","values":["2","1"]}]}]`))
	if err != nil {
		t.Fatal(err)
	}
	r.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{row}})
	if got := List(state).Nodes[0].Partitions; !slices.Equal(got, []string{"all", "old"}) {
		t.Errorf("the node is in %q", got)
	}
}

func TestNodeWithAFullDiskIsClosed(t *testing.T) {
	r := statetest.New(t)
	r.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Addr: "n:1", CPUMillis: 8000, MemoryBytes: 8 << 30, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
	}})
	for full, want := range map[bool]string{true: "closed", false: "up"} {
		r.Must(fsm.CmdSetNodeDisk, fsm.NodeDisk{Node: statetest.NodeID, Low: true, Full: full})
		if got := List(r.Host().State).Nodes[0].State; got != want {
			t.Errorf("full=%v: the node is %s, want %s", full, got, want)
		}
	}
}
