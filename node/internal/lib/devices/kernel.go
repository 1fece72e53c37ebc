package devices

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	"holdfast/internal/lazyregexp"
	"holdfast/sandbox"
)

// kernel gathers what /sys and /proc/driver say about some device nodes. Libraries find their
// hardware there, and Mesa falls back to software without a word if they cannot. Whatever the
// host lacks is left out.
type kernel struct {
	root  string // before the host's paths; "" outside tests
	files []sandbox.DeviceFile
}

func kernelFiles(root string, d *sandbox.Devices) []sandbox.DeviceFile {
	k := kernel{root: root}
	for _, n := range d.Nodes {
		k.addCharDevice(sysLinkOf(n))
		switch {
		case n.Path == "/dev/nvidiactl":
			k.addNVIDIADriver()
		case isNVIDIAGPU(n):
			k.addNVIDIA(n)
		}
	}
	if d.GPU {
		k.addTopology()
	}
	return k.files
}

// resolve returns where a path leads, or "" if that is nowhere in /sys.
func (k *kernel) resolve(name string) string {
	target, _ := filepath.EvalSymlinks(k.root + name) // "" with an error
	target, _ = strings.CutPrefix(target, k.root)
	if !strings.HasPrefix(target, "/sys/") {
		return ""
	}
	return target
}

func (k *kernel) bind(name string) {
	if target := k.resolve(name); target != "" {
		k.files = append(k.files, sandbox.DeviceFile{Path: target, Source: k.root + target})
	}
}

func (k *kernel) copyLink(name string) {
	if target, err := os.Readlink(k.root + name); err == nil {
		k.files = append(k.files, sandbox.DeviceFile{Path: name, Link: target})
	}
}

// read returns "" for a file that cannot be read.
func (k *kernel) read(name string) string {
	text, _ := os.ReadFile(k.root + name)
	return string(text)
}

func (k *kernel) write(name, text string) {
	if text != "" {
		k.files = append(k.files, sandbox.DeviceFile{Path: name, Text: text})
	}
}

func (k *kernel) addCharDevice(link string) {
	dir := k.resolve(link)
	if dir == "" {
		return
	}
	k.copyLink(link)
	k.bind(dir)
	k.list(dir)
	if hardware := k.resolve(dir + "/device"); hardware != "" {
		k.addHardware(hardware)
	}
}

// list adds a device to the list of its class or bus.
func (k *kernel) list(dir string) {
	switch subsystem := k.resolve(dir + "/subsystem"); path.Dir(subsystem) {
	case "/sys/class":
		k.copyLink(path.Join(subsystem, path.Base(dir)))
	case "/sys/bus":
		k.copyLink(path.Join(subsystem, "devices", path.Base(dir)))
	}
}

func (k *kernel) addHardware(dir string) {
	k.bind(dir)
	k.list(dir)
	if module := k.resolve(dir + "/driver/module"); module != "" {
		k.addModule(path.Base(module))
	}
	switch k.resolve(dir + "/subsystem") {
	case "/sys/bus/virtio": // it is described by the device that it sits on
		k.addHardware(path.Dir(dir))
	case "/sys/bus/pci":
		address := path.Base(dir)
		bus := "/sys/class/pci_bus/" + address[:max(0, strings.LastIndexByte(address, ':'))]
		k.copyLink(bus)
		k.bind(bus)
	}
}

func (k *kernel) copyFiles(dir string, names ...string) {
	for _, name := range names {
		k.write(dir+"/"+name, k.read(dir+"/"+name))
	}
}

func (k *kernel) addModule(name string) { k.copyFiles("/sys/module/"+name, "initstate", "version") }

// nvidiaDir describes the GPUs of a driver that has no entries in /sys/dev.
const nvidiaDir = "/proc/driver/nvidia"

var (
	nvidiaMinor      = lazyregexp.New(`(?m)^Device Minor:\s*(\d+)$`)
	nvidiaMakesNodes = lazyregexp.New(`(?m)^(ModifyDeviceFiles|DeviceFileModify): .*$`)
)

func (k *kernel) addNVIDIADriver() {
	for _, module := range []string{"nvidia", "nvidia_uvm", "nvidia_modeset"} {
		k.addModule(module)
	}
	for _, name := range []string{"version", "params", "capabilities/mig", "capabilities/fabric-imex-mgmt"} {
		k.copyNVIDIA(name)
	}
}

// copyNVIDIA copies a file or a directory. The copy tells the libraries not to make missing nodes.
func (k *kernel) copyNVIDIA(name string) {
	file := path.Join(nvidiaDir, name)
	k.write(file, nvidiaMakesNodes().ReplaceAllString(k.read(file), "$1: 0"))
	entries, _ := os.ReadDir(k.root + file)
	for _, entry := range entries {
		k.copyNVIDIA(path.Join(name, entry.Name()))
	}
}

func (k *kernel) addNVIDIA(n sandbox.DeviceNode) {
	address, _ := k.findNVIDIA(n)
	if address == "" {
		return
	}
	k.copyFiles(nvidiaDir+"/gpus/"+address, "information", "numa_status")
	k.copyNVIDIA("capabilities/gpu" + strings.TrimPrefix(n.Path, "/dev/nvidia")) // its MIG instances
	if hardware := k.resolve("/sys/bus/pci/devices/" + address); hardware != "" {
		k.addHardware(hardware)
	}
}

// findNVIDIA returns the PCI address of a GPU and the driver's text on it, or neither.
func (k *kernel) findNVIDIA(n sandbox.DeviceNode) (address, information string) {
	gpus, _ := os.ReadDir(k.root + nvidiaDir + "/gpus")
	for _, gpu := range gpus {
		text := k.read(path.Join(nvidiaDir, "gpus", gpu.Name(), "information"))
		if minor := nvidiaMinor().FindStringSubmatch(text); minor != nil && n.Path == "/dev/nvidia"+minor[1] {
			return gpu.Name(), text
		}
	}
	return "", ""
}
