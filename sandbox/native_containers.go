package sandbox

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/fuseconn"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// A sandbox with Spec.Containers can create user namespaces, and mount file systems in those.
// It has no more rights in its own namespaces than any other. The kernel locks the mounts that
// a less privileged namespace inherits, so read-only mounts stay so and covers stay in place.

// The isolation layers that such a sandbox lacks besides Landlock, as Result.Weaker names them.
const (
	layerMountFilter = "mount_filter" // the refusal of namespaces, mounts and FUSE
	layerOOMScore    = "oom_score"    // see Devices.WritableProc
)

var fuseNode = DeviceNode{Path: "/dev/fuse", Major: 10, Minor: 229}

// withFUSE returns the devices of a sandbox with containers. d may be nil.
func (d *Devices) withFUSE() *Devices {
	var all Devices
	if d != nil {
		all = *d
	}
	all.Nodes = append(slices.Clone(all.Nodes), fuseNode)
	all.WritableProc = true // for the ID maps
	return &all
}

// nestedNamespaces is how many namespaces of each kind a sandbox may have. They also count against
// the host's root, who by default has one for each 256 KiB of the machine's memory.
func nestedNamespaces(memoryBytes int64) int {
	const memoryPerNamespace, least = 2 << 20, 8
	return int(max(memoryBytes/memoryPerNamespace, least))
}

// missingLayers is Result.Weaker.
func (s *Sandbox) missingLayers() []string {
	names := s.rt.Weaker()
	if s.containers {
		names = append(names, protocol.AbilityLandlock, layerMountFilter)
	}
	writableProc := s.containers || s.devices != nil && s.devices.WritableProc
	if writableProc && !s.rt.CanPinOOMScore() {
		names = append(names, layerOOMScore)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// abortFUSEAfter is how long killed processes get to end their FUSE connections themselves.
const abortFUSEAfter = time.Second

// abortOwnFUSE frees killed processes that wait for a FUSE server among them. SIGKILL does not end
// that wait, and a server that waits for itself or for another never closes its connection.
func (s *Sandbox) abortOwnFUSE() {
	s.mu.Lock()
	var pids []int
	if !s.released {
		pids, _ = s.group.PIDs() // an error leaves the sandbox stuck, which is reported
	}
	s.mu.Unlock()
	control, err := linux.NewMount("fusectl", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC, nil)
	if err == nil {
		defer control.Close()
		err = s.grantedFUSE.AbortOthers(control, pids)
	}
	if err != nil {
		s.rt.log.Warn("cannot abort the FUSE connections of a killed sandbox", "sandbox", s.id, "error", err)
	}
}

// noteGrantedFUSE comes before the task starts.
func (s *Sandbox) noteGrantedFUSE() (err error) {
	if s.containers {
		s.grantedFUSE, err = fuseconn.MountedIn(linux.PIDOf(s.pidfd))
	}
	return err
}
