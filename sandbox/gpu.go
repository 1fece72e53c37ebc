package sandbox

import (
	"cmp"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/sysfiles"
)

// This file has what Devices.GPU changes.

const numaDir = "/sys/devices/system/node"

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
