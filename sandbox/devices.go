package sandbox

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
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
	// WritableProc lets processes write to their own files in /proc, where Runtime.CanOpenProc.
	// CUDA names its threads that way, and fails if it cannot.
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
	// maxOpenScanned bounds the descriptors that HasDeviceOpen looks at.
	maxOpenScanned = 4096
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

// addDevicesController adds it to those that the runtime uses, on a machine that has it.
func (h *hostFacts) addDevicesController() {
	host, err := cgroup.ReadHost()
	if err != nil || h.controllers == nil {
		return // cgroupErr says so
	}
	if location, found := cgroup.DetectDevices(host); found {
		h.controllers[cgroup.Devices] = location
	}
}

// CanOpenProc reports whether Devices.WritableProc has an effect. That takes CAP_SYS_RESOURCE on
// the machine itself: without it, nothing could keep a task from lowering its oom_score_adj.
func (r *Runtime) CanOpenProc() bool {
	outermost := slices.Equal(r.host.ids, [][2]int{{0, math.MaxUint32}})
	return outermost && r.host.caps&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// DeviceClaims returns the Devices.Claims of all the machine's sandboxes that still have a process,
// including those of other runtimes and of dead ones.
func (r *Runtime) DeviceClaims() ([]string, error) {
	if r.cgroups == nil {
		return nil, nil // nothing can run
	}
	return r.cgroups.Claims()
}

// takeConfinedGroup is takeGroup for a sandbox with devices.
func (c *cell) takeConfinedGroup(name string, lim Limits, d *Devices) (err error) {
	if c.group, err = c.rt.cgroups.New(name, lim.anyIO()); err != nil {
		return err
	}
	return c.rt.cgroups.Confine(c.group, d.rules(), d.Claims)
}

// pinOOMScore makes the sandbox's oom_score_adj the least that its processes can set. The kernel
// does that with a value that is written with CAP_SYS_RESOURCE.
func (c *cell) pinOOMScore() error {
	for _, process := range []*os.File{c.pidfd, c.command} {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", linux.PIDOf(process)), []byte(layout.OOMScore), 0); err != nil {
			return fmt.Errorf("pin the sandbox's oom_score_adj: %w", err)
		}
	}
	if !c.waits() { // otherwise the numbers may have been another's
		return fmt.Errorf("set the sandbox up: %w", protocol.ErrInitGone)
	}
	return nil
}

// HasDeviceOpen reports whether one of the sandbox's processes has one of its Devices open.
func (s *Sandbox) HasDeviceOpen() bool {
	if s.devices == nil {
		return false
	}
	var pids []int
	s.withGroup(func() { pids, _ = s.group.PIDs() }) // an error counts as none
	left := maxOpenScanned
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		for _, name := range firstNames(dir, left) {
			left--
			target, _ := os.Readlink(dir + name) // unlike a stat, it waits for no file system
			if slices.ContainsFunc(s.devices.Nodes, func(n DeviceNode) bool { return n.Path == target }) {
				return true
			}
		}
		if left == 0 {
			break
		}
	}
	return false
}

// firstNames returns none for a directory that has gone.
func firstNames(dir string, most int) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(most)
	return names
}
