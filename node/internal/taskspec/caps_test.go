package taskspec

import (
	"testing"

	"holdfast/fsm"
)

func TestNamespaceCaps(t *testing.T) {
	type ask struct {
		priority    uint8
		cpu, maxCPU uint32
	}
	var refused ask
	n := fsm.Namespace{Name: "lab", Quota: fsm.Quota{MaxPriority: 40, DefaultMaxCPUMillis: 1000, MaxCPUCeilingMillis: 2000}}
	for asked, want := range map[ask]ask{
		{defaultPriority, 500, 0}: {40, 500, 1000},
		{40, 500, 2000}:           {40, 500, 2000},
		{1, 500, 500}:             {1, 500, 500},
		{1, 3000, 0}:              {1, 3000, 0},
		{1, 3000, 3000}:           {1, 3000, 3000},
		{41, 500, 0}:              refused,
		{51, 500, 0}:              refused,
		{1, 500, 2001}:            refused,
	} {
		spec := &fsm.Spec{MaxCPUMillis: asked.maxCPU, Shape: fsm.Shape{Priority: asked.priority, CPUMillis: asked.cpu}}
		got := refused
		if p := holdToCaps(n, spec, ""); p == nil {
			got = ask{spec.Shape.Priority, spec.Shape.CPUMillis, spec.MaxCPUMillis}
		}
		if got != want {
			t.Errorf("%v became %v, want %v", asked, got, want)
		}
	}
}
