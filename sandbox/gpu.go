package sandbox

import (
	"cmp"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/sysfiles"
	"holdfast/sandbox/seccomp"
)

// This file has what Devices.GPU changes.

const numaDir = "/sys/devices/system/node"

var memoryPolicyCalls = []int{unix.SYS_GET_MEMPOLICY, unix.SYS_SET_MEMPOLICY, unix.SYS_MBIND}

// allowMemoryPolicy lets programs read the policy. Setting one succeeds without effect: a task
// that filled one NUMA node could have the kernel kill others. ROCm gives up after an error.
func allowMemoryPolicy(p seccomp.Policy) {
	delete(p.Rules, unix.SYS_GET_MEMPOLICY)
	returnZero(p, unix.SYS_SET_MEMPOLICY, unix.SYS_MBIND)
}

// writeHostSys replaces writeUsualSys. ROCm sizes an array by the CPUs that are online, and
// indexes it by those of the NUMA nodes, so all must be the host's.
func writeHostSys(root *os.Root) error {
	files := []DeviceFile{{Path: sysfiles.CPUDir, Source: sysfiles.CPUDir}}
	if _, err := os.Stat(numaDir); err == nil { // a kernel may lack NUMA
		files = append(files, DeviceFile{Path: numaDir, Source: numaDir})
	}
	if err := addDeviceFiles(root, files); err != nil {
		return err
	}
	return cmp.Or(root.Mkdir(sysfiles.LimitsDir[1:], 0o755), writeLoopback(root))
}

// raiseLockedMemory goes beyond this process's own hard limit, which takes CAP_SYS_RESOURCE.
func (c *cell) raiseLockedMemory(bytes uint64) error {
	for _, process := range []*os.File{c.pidfd, c.command} {
		pid := pidOf(process)
		if pid <= 0 {
			return fmt.Errorf("set the sandbox up: %w", errInitGone)
		}
		if err := unix.Prlimit(pid, unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: bytes, Max: bytes}, nil); err != nil {
			return fmt.Errorf("let the sandbox lock its memory: %w", err)
		}
	}
	return nil
}
