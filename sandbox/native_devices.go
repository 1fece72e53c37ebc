package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// takeConfinedGroup is takeGroup for a sandbox with devices.
func (c *initProcess) takeConfinedGroup(name string, lim Limits, d *Devices) (err error) {
	if c.group, err = c.rt.cgroups.New(name, lim.anyIO()); err != nil {
		return err
	}
	return c.rt.cgroups.Confine(c.group, d.rules(), d.Claims)
}

// pinOOMScore makes the sandbox's oom_score_adj the least that its processes can set. The kernel
// does that with a value that is written with CAP_SYS_RESOURCE.
func (c *initProcess) pinOOMScore() error {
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

// raiseLockedMemory goes beyond this process's own hard limit, which takes CAP_SYS_RESOURCE.
func (c *initProcess) raiseLockedMemory(bytes uint64) error {
	for _, process := range []*os.File{c.pidfd, c.command} {
		pid := linux.PIDOf(process)
		if pid <= 0 {
			return fmt.Errorf("set the sandbox up: %w", protocol.ErrInitGone)
		}
		if err := unix.Prlimit(pid, unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: bytes, Max: bytes}, nil); err != nil {
			return fmt.Errorf("let the sandbox lock its memory: %w", err)
		}
	}
	return nil
}

// openDeviceTrees returns a detached, read-only mount for each of layout.DeviceTrees, also along with an error.
func (c *initProcess) openDeviceTrees(d *Devices) (trees []*os.File, err error) {
	if d == nil {
		return nil, nil
	}
	err = linux.AwaitThread(func() error {
		if err := new(stage).enter(); err != nil {
			return err
		}
		root, err := os.OpenRoot(".")
		if err != nil {
			return err
		}
		defer root.Close()
		if err := cmp.Or(writeUsualDev(root), c.writeSys(root, d), root.MkdirAll("proc/driver", 0o755)); err != nil {
			return err
		}
		if err := cmp.Or(addDeviceNodes(root, d.Nodes, c.who.host), addDeviceFiles(root, d.Files)); err != nil {
			return err
		}
		for _, dir := range layout.DeviceTrees {
			tree, err := sealTree(dir[1:])
			if err != nil {
				return err
			}
			trees = append(trees, tree)
		}
		return nil
	})
	if err != nil {
		return trees, fmt.Errorf("provide the devices: %w", err)
	}
	return trees, nil
}

func (c *initProcess) writeSys(root *os.Root, d *Devices) error {
	if d.GPU {
		return writeHostSys(root)
	}
	return writeUsualSys(root, c.l.sys.cpus)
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

// maxOpenScanned bounds the descriptors that HasDeviceOpen looks at.
const maxOpenScanned = 4096
