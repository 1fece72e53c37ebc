package sandbox

import (
	"slices"
	"strings"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// DriverDir is for the files of drivers. It is in /dev, which sandboxes on images have too, and which
// no save includes.
const DriverDir = "/dev/.driver"

// Devices are character devices of the host, with what their drivers need. Only a Runtime with
// Config.Devices provides them. A sandbox that has any gets its own /dev, /sys and /proc/driver,
// and its cgroup lets it open no others.
type Devices struct {
	Nodes []DeviceNode
	Files []DeviceFile
	// Claims are lines of text that Runtime.DeviceClaims returns until the sandbox's last process is gone.
	Claims []string
	// WritableProc lets processes write to their own files in /proc. CUDA names its threads that way, and
	// fails if it cannot. Without Runtime.CanPinOOMScore, that gives up a layer, which Result.Weaker names.
	WritableProc bool
	// GPU gives the sandbox what GPU libraries expect: the host's CPUs and NUMA nodes in /sys and
	// /proc/cpuinfo, the calls for a memory policy, and leave to lock all of its memory.
	GPU bool
}

// DeviceNode is a character device that belongs to the sandbox's user.
type DeviceNode struct {
	Path         string // below /dev
	Major, Minor uint32
	ReadOnly     bool
}

// DeviceFile is a read-only file or directory. It is left out if its path is taken, or lies
// within another one's.
type DeviceFile struct {
	Path   string // below /dev, /sys or /proc/driver
	Source string // a file or directory of the host; or else
	Link   string // where a symbolic link leads; or else
	Text   string

	Executable bool // with Text
}

const (
	maxDeviceNodes = 512
	maxDeviceFiles = 1 << 17 // enough to describe 8,000 PCI functions
)

// usualNodes returns layout.BaseNodes in the form of a spec's.
func usualNodes() (nodes []DeviceNode) {
	for _, n := range layout.BaseNodes {
		nodes = append(nodes, DeviceNode{Path: n.Path, Major: n.Major, Minor: n.Minor})
	}
	return nodes
}

// terminalRules are for /dev/pts.
var terminalRules = []cgroup.DeviceRule{{Major: 5, Minor: 2}, {Major: 136, Minor: cgroup.AnyMinor}}

// Validate reports the first thing that no sandbox would take, as *ErrInvalidSpec. Nil is valid.
func (d *Devices) Validate() error {
	if d == nil {
		return nil
	}
	if len(d.Nodes) > maxDeviceNodes || len(d.Files) > maxDeviceFiles {
		return invalid("Devices", "%d nodes and %d files, at most %d and %d", len(d.Nodes), len(d.Files), maxDeviceNodes, maxDeviceFiles)
	}
	for _, n := range d.Nodes {
		if err := validDevicePath(n.Path, layout.DeviceTrees[:1]); err != nil {
			return err
		}
	}
	for _, f := range d.Files {
		if err := validDevicePath(f.Path, layout.DeviceTrees[:]); err != nil {
			return err
		}
	}
	return nil
}

func validDevicePath(name string, trees []string) error {
	if err := cleanAbsolute("Devices", name); err != nil {
		return err
	}
	if !slices.ContainsFunc(trees, func(tree string) bool { return strings.HasPrefix(name, tree+"/") }) {
		return invalid("Devices", "%s is not below %s", name, strings.Join(trees, " or "))
	}
	for _, own := range []string{"/dev/shm", "/dev/pts", BuildDir, "/sys/fs"} {
		if linux.Within(name, own) {
			return invalid("Devices", "%s lies in %s, which belongs to the sandbox", name, own)
		}
	}
	return nil
}

func (d *Devices) rules() []cgroup.DeviceRule {
	rules := slices.Clone(terminalRules)
	for _, n := range slices.Concat(usualNodes(), d.Nodes) {
		rules = append(rules, cgroup.DeviceRule{Major: n.Major, Minor: int64(n.Minor), ReadOnly: n.ReadOnly})
	}
	return rules
}
