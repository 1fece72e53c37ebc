package taskspec

import (
	"maps"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/display"
	"holdfast/node/internal/problem"
)

// The defaults of a task with a GPU. Its driver and a data loader need more than other work.
const (
	gpuMemoryBytes = 4 << 30
	gpuPIDs        = 1024
)

func defaultMemoryOf(t *client.TaskSpec) int64 {
	if t.Devices[client.GPU] > 0 {
		return gpuMemoryBytes
	}
	return defaultMemoryBytes
}

// ConvertDevices checks a request's numbers of devices, which may add up to so many.
func ConvertDevices(asked client.Devices, most int64, f *problem.Faults) fsm.Devices {
	if len(asked) > fsm.MaxDeviceKinds {
		f.Add("devices", "has %d kinds, at most %d", len(asked), fsm.MaxDeviceKinds)
		return ""
	}
	left := most
	for _, kind := range slices.Sorted(maps.Keys(asked)) {
		if err := fsm.ValidateDeviceKind(kind); err != nil {
			f.Add("devices", "%s", err)
			return ""
		}
		if asked[kind] < 0 || asked[kind] > left {
			f.Add("devices."+kind, "is %d, want 0 to %d of all kinds together", asked[kind], most)
			return ""
		}
		left -= asked[kind]
	}
	return display.StoredDevices(asked)
}

func convertDevices(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if len(t.Devices) == 0 {
		return
	}
	spec.Shape.Devices = ConvertDevices(t.Devices, fsm.MaxTaskDevices, f)
	if t.Devices[client.GPU] > 0 && t.Resources.PIDs == 0 {
		spec.PIDs = max(spec.PIDs, gpuPIDs)
	}
}

// admitDevices is not part of convertDevices, because a workspace can get devices when it starts again.
func admitDevices(_ *Admitter, _ string, spec *fsm.Spec, prefix string) *problem.Error {
	if spec.Shape.Devices != "" && spec.Runtime == fsm.RuntimeGVisor {
		at := prefix + "devices"
		if spec.Shape.Devices.Count(client.GPU) > 0 {
			at += "." + client.GPU // the CLI then names --gpus
		}
		return problem.InvalidAt(at, "cannot be combined with the runtime gvisor, whose own kernel cannot reach the node's drivers: use the native runtime")
	}
	return nil
}

func showDevices(spec *fsm.Spec, t *client.TaskSpec) { t.Devices = display.Devices(spec.Shape.Devices) }
