package devices

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
	"holdfast/sandbox"
)

const (
	// The kernel's list of devices fixes these numbers.
	nvidiaMajor = 195
	drmMajor    = 226
	// NVIDIA's last two minors are nvidia-modeset and nvidiactl.
	firstNVIDIAControlMinor = 254

	// CUDA needs uvmPath. NVIDIA's driver makes no nodes itself: the first program that uses a GPU
	// runs makeNVIDIANodes, which cannot work in a sandbox.
	uvmPath         = "/dev/nvidia-uvm"
	makeNVIDIANodes = "nvidia-modprobe -u -c 0"

	// maxModelBytes keeps a model's kind a DNS label.
	maxModelBytes = 63 - len(client.GPUModelPrefix)
	// maxModels bounds those that a node announces, because its abilities are bounded.
	maxModels = 4
)

var (
	nvidiaGPUPath = lazyregexp.New(`^/dev/nvidia\d+$`)
	controlName   = lazyregexp.New(`^(nvidiactl|nvidia-.*|kfd)$`)
	nvidiaModel   = lazyregexp.New(`(?m)^Model:[ \t]*(.*)$`)
	notInModel    = lazyregexp.New(`[^a-z0-9]+`)
	vendorPrefix  = lazyregexp.New(`^(nvidia-|amd-)?(tesla-|geforce-|instinct-)?`)
)

func isNVIDIAGPU(n sandbox.DeviceNode) bool {
	return n.Major == nvidiaMajor && n.Minor < firstNVIDIAControlMinor || nvidiaGPUPath.MatchString(n.Path)
}

func (u *unit) isNVIDIA() bool { return slices.ContainsFunc(u.nodes, isNVIDIAGPU) }

func (u *unit) lacksUVM() bool {
	return u.isNVIDIA() && !slices.ContainsFunc(u.nodes, func(n sandbox.DeviceNode) bool { return n.Path == uvmPath })
}

// explainMissing adds how to make a node of NVIDIA's that does not exist.
func explainMissing(hostPath string, err error) error {
	if !strings.HasPrefix(filepath.Base(hostPath), "nvidia") {
		return err
	}
	return fmt.Errorf("%w; after a boot, 'nvidia-smi' and '%s' as root make NVIDIA's nodes", err, makeNVIDIANodes)
}

func isGPUNode(n sandbox.DeviceNode) bool { return isNVIDIAGPU(n) || n.Major == drmMajor }

// isGPU takes the operator's word for a driver that it does not know.
func (u *unit) isGPU() bool { return u.kind == client.GPU || slices.ContainsFunc(u.nodes, isGPUNode) }

// isForGPUs needs no device, so it also holds while the driver is not loaded.
func (o offer) isForGPUs() bool { return o.kind == client.GPU || path.Base(o.class) == client.GPU }

// withoutControlNodes keeps a pattern such as /dev/nvidia* to the GPUs themselves.
func withoutControlNodes(o offer, paths []string) []string {
	matchesGPUs, _ := filepath.Match(filepath.Base(o.pattern), "nvidia0")
	if !matchesGPUs {
		return paths
	}
	return slices.DeleteFunc(paths, func(name string) bool { return controlName.MatchString(filepath.Base(name)) })
}

// controlNodes returns those without which a GPU's plain node cannot compute, as far as the host has them.
func (k *kernel) controlNodes(gpu sandbox.DeviceNode) (nodes []sandbox.DeviceNode) {
	var paths []string
	switch {
	case isNVIDIAGPU(gpu):
		paths = []string{"/dev/nvidiactl", uvmPath, "/dev/nvidia-uvm-tools"}
	case k.driverOf(gpu) == "amdgpu":
		paths = []string{"/dev/kfd"}
	}
	for _, name := range paths {
		if node, err := statNode(k.root+name, name); err == nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func sysLinkOf(n sandbox.DeviceNode) string {
	return fmt.Sprintf("/sys/dev/char/%d:%d", n.Major, n.Minor)
}

// driverOf returns "" for a node that /sys does not describe.
func (k *kernel) driverOf(n sandbox.DeviceNode) string {
	_, name := path.Split(k.resolve(sysLinkOf(n) + "/device/driver"))
	return name
}

// modelOf asks the driver of a GPU. It returns "" if that does not tell.
func (k *kernel) modelOf(nodes []sandbox.DeviceNode) string {
	if at := slices.IndexFunc(nodes, isNVIDIAGPU); at >= 0 {
		_, information := k.findNVIDIA(nodes[at])
		model := nvidiaModel().FindStringSubmatch(information)
		switch {
		case model == nil || model[1] == "Unknown":
			return ""
		case slices.ContainsFunc(nodes, isMIGNode):
			return modelName(model[1] + " MIG")
		}
		return modelName(model[1])
	}
	if at := slices.IndexFunc(nodes, isGPUNode); at >= 0 {
		device := sysLinkOf(nodes[at]) + "/device/"
		id := strings.TrimPrefix(k.read(device+"device"), "0x")
		return cmp.Or(modelName(k.read(device+"product_name")), modelName(k.driverOf(nodes[at])+" "+id))
	}
	return ""
}

func isMIGNode(n sandbox.DeviceNode) bool { return within(n.Path, "/dev/nvidia-caps") }

// modelName turns "NVIDIA A100-SXM4-40GB" into "a100-sxm4-40gb".
func modelName(product string) string {
	name := vendorPrefix().ReplaceAllString(notInModel().ReplaceAllString(strings.ToLower(product), "-"), "")
	return strings.Trim(name[:min(len(name), maxModelBytes)], "-")
}
