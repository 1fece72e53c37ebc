package devices

import (
	"os"
	"path"
	"strings"
	"testing"

	"holdfast/fsm"
)

func TestPlainGPUsComeWithTheirControlNodesAndModels(t *testing.T) {
	m := newMachine(t).addServer()
	m.write("sys/class/drm/renderD129/device/product_name", "AMD Instinct MI100\n")
	p := m.pool("gpu=ROOT/dev/nvidia*", "gpu=ROOT/dev/dri/renderD*")
	m.want(p, "gpu=4,gpu-model-a100-sxm4-40gb=1,gpu-model-amdgpu-738c=1,gpu-model-mi100=1,gpu-model-t4=1")
	for wanted, nodes := range map[fsm.Devices]string{
		"gpu=1,gpu-model-t4=1":    "/dev/nvidia1 /dev/nvidiactl /dev/nvidia-uvm /dev/nvidia-uvm-tools",
		"gpu=1,gpu-model-mi100=1": "/dev/renderD129 /dev/kfd",
	} {
		if g, _ := m.take(p, wanted); pathsOf(g.Devices.Nodes) != nodes || g.Units[0].Slots != wanted {
			t.Errorf("%s gets %v with %v", wanted, g.Units, g.Devices.Nodes)
		}
		wantBusy(t, p, wanted)
	}
	m.take(p, "gpu=2")
	m.want(m.pool("gpu=ROOT/dev/nvidia0:model=a100:slots=2", "kfd=ROOT/dev/kfd"), "gpu=2,gpu-model-a100=2,kfd=1")
}

func TestPartOfAGPUIsAnotherModel(t *testing.T) {
	m := newMachine(t).addServer()
	m.write("etc/a.yaml", spec("nvidia.com/gpu", device("0:0", "nvidia0", "nvidia-uvm", "nvidia-caps/nvidia-cap12")))
	m.want(m.pool("gpu=nvidia.com/gpu"), "gpu=1,gpu-model-a100-sxm4-40gb-mig=1")
}

func TestGPUIsKnownByItsDriver(t *testing.T) {
	m := newMachine(t, "dev/kvm").addServer()
	p := m.pool("a100=ROOT/dev/nvidia0", "video=ROOT/dev/dri/renderD128", "kvm=ROOT/dev/kvm")
	if offer := fsm.DeviceOfferOf(p.Abilities()); offer.OtherGPUs != "a100=1,video=1" {
		t.Errorf("it offers %+v", offer)
	}
	wantBusy(t, p, "gpu=1") // the policy may keep those kinds from tenants who have gpu
	for wanted, isGPU := range map[fsm.Devices]bool{"a100=1": true, "video=1": true, "kvm=1": false} {
		if g, _ := m.take(p, wanted); g.Devices.GPU != isGPU || g.Devices.WritableProc != isGPU {
			t.Errorf("%s is a GPU: %t", wanted, g.Devices.GPU)
		}
	}
}

func TestOnlyCUDAGetsAWritableProcAtTheCostOfALayer(t *testing.T) {
	for _, c := range []struct {
		offer           string
		cannotPin, want bool
	}{
		{"card=ROOT/dev/nvidia0", true, true}, {"card=ROOT/dev/nvidia0", false, true},
		{"card=ROOT/dev/dri/renderD128", true, false}, {"card=ROOT/dev/dri/renderD128", false, true},
		{"card=ROOT/dev/other", false, false},
	} {
		m := newMachine(t, "dev/other").addServer()
		m.cannotPin = c.cannotPin
		p := m.pool(c.offer)
		m.want(p, "card=1")
		if g, _ := m.take(p, "card=1"); g.Devices.WritableProc != c.want {
			t.Errorf("%+v: got %v", c, g.Devices.WritableProc)
		}
	}
}

func TestNodeSaysHowToMakeNVIDIAsNodes(t *testing.T) {
	m := newMachine(t).addServer()
	m.must(os.Remove(m.place("dev/nvidia-uvm")))
	m.want(m.pool("mi100=ROOT/dev/dri/renderD128"), "mi100=1")
	p := m.pool("a100=ROOT/dev/nvidia0")
	m.want(p, "a100=1", "lacks /dev/nvidia-uvm")
	m.write("etc/a.yaml", spec("nvidia.com/gpu", device("listed", "nvidia0", "nvidia-uvm"), device("unlisted", "nvidia1")))
	m.want(m.pool("a100=nvidia.com/gpu=listed"), "", "nvidia-uvm: no such file or directory; after a boot, 'nvidia-smi' and 'nvidia-modprobe")

	m.plugAs("dev/nvidia-uvm", uvmMajor, 0)
	m.want(m.pool("t4=nvidia.com/gpu=unlisted"), "t4=1", "lacks /dev/nvidia-uvm")
	p.Refresh()
	m.want(p, "a100=1")
}

func TestTopologyDescribesEveryFunctionAndOpensNone(t *testing.T) {
	m := newMachine(t).addServer()
	g, _ := m.take(m.pool("gpu=ROOT/dev/nvidia1"), "gpu=1")
	functions := 0
	var capabilities string
	for _, f := range g.Devices.Files {
		switch {
		case strings.Contains(f.Text, "private"), f.Source != "" && !strings.HasPrefix(path.Base(f.Path), "0000:83"):
			t.Errorf("the sandbox has %s", f.Path)
		case path.Base(f.Path) == "max_link_speed":
			functions++
		case within(f.Path, nvidiaDir+"/capabilities"):
			capabilities += f.Text
		}
	}
	if functions != 6*sockets || capabilities != "DeviceFileMinor: 147\nDeviceFileMode: 292\nDeviceFileModify: 0\n" {
		t.Errorf("it has %d functions, and the capabilities %q", functions, capabilities)
	}
}
