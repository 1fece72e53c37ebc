package taskspec

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/statetest"
)

func TestDevicesOfASpec(t *testing.T) {
	for text, want := range map[string]struct {
		devices fsm.Devices
		mib     uint64
		pids    uint32
	}{
		`"devices": {"kvm": 1, "gpu": 2}`:                                           {"gpu=2,kvm=1", 4096, 1024},
		`"devices": {"kvm": 1, "gpu": 0}`:                                           {"kvm=1", 512, 256},
		`"devices": {"gpu": 1}, "resources": {"memory_bytes": 67108864, "pids": 9}`: {"gpu=1", 64, 9},
	} {
		var f problem.Faults
		spec := Convert(decodeSpec(t, `{"command": ["a"], `+text+`}`), &f)
		if len(f.List) > 0 || spec.Shape.Devices != want.devices || spec.Shape.MemoryBytes>>20 != want.mib || spec.PIDs != want.pids {
			t.Errorf("%s: %+v with %d processes: %v", text, spec.Shape, spec.PIDs, f.List)
		}
		if again := Convert(Show(&spec), &f); again.Shape.Devices != want.devices {
			t.Errorf("%s: what is shown asks for %q", text, again.Shape.Devices)
		}
	}
}

func TestDevicesThatAreRefused(t *testing.T) {
	state := statetest.New(t)
	s := &Admitter{Grants: generous{}, RequireLevel: state.RequireLevel}
	for text, want := range map[string]string{
		`{"gpu": -1}`:           "devices.gpu",
		`{"gpu": 60, "kvm": 5}`: "devices.kvm",
		`{"gpu=1,kvm": 1}`:      "devices",
	} {
		_, p := s.Submission(&pipeline.Caller{}, decodeSpec(t, `{"command": ["a"], "devices": `+text+`}`), "")
		if p == nil || p.Errors[0].Location != want {
			t.Errorf("%s: %v", text, p)
		}
	}
	onGVisor := &fsm.Spec{Runtime: fsm.RuntimeGVisor, Shape: fsm.Shape{Devices: "gpu=1"}}
	if p := s.Admit(&pipeline.Caller{}, onGVisor, ""); p == nil || p.Errors[0].Location != "devices.gpu" || !strings.Contains(p.Errors[0].Message, "use the native runtime") {
		t.Errorf("on gVisor: %v", p)
	}
}
