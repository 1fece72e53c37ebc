package sandbox

import (
	"fmt"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
)

func withGPU(spec Spec) Spec {
	spec = withZeros(spec)
	spec.Devices.GPU = true
	return spec
}

func TestGPUSandboxSeesTheHostsCPUs(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := deviceRuntime(t, 0)
	const script = `cd /sys/devices/system; cat cpu/online node/node*/cpulist; echo cpu/cpu0/*; grep -c ^processor /proc/cpuinfo`
	onHost, err := exec.Command("sh", "-c", script).Output()
	mustDo(t, err)
	wantOutput(t, runSpec(t, r, withGPU(shell(script))), string(onHost))
	wantOutput(t, runSpec(t, r, withGPU(shell(`grep -e ' /sys/devices/system/cpu ' -e cpuinfo /proc/mounts | grep -o ' r[ow],'`))), " ro,\n")
	wantOutput(t, runSpec(t, r, withZeros(shell(`echo /sys/devices/system/*`))), "/sys/devices/system/cpu\n")
}

func TestGPUSandboxCanLockItsMemory(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := deviceRuntime(t, 0)
	spec := shell("ulimit -l")
	spec.Limits.MemoryBytes = 256 << 20
	want := uint64(spec.Limits.MemoryBytes)
	if !r.CanPinOOMScore() {
		want = min(want, linux.HardLimit(unix.RLIMIT_MEMLOCK))
	}
	wantOutput(t, runSpec(t, r, withGPU(spec)), fmt.Sprintln(want>>10))
	wantOutput(t, runSpec(t, r, withZeros(spec)), "64\n")
}

func TestGPUSandboxReadsButCannotSetAMemoryPolicy(t *testing.T) {
	r := deviceRuntime(t, 0)
	spec := shell(fmt.Sprintf(`perl -e '$mode = pack "i", -1; $nodes = pack "Q", 1;
		print join " ", syscall(%d, %d, $nodes, 64), syscall(%d, $mode, 0, 0, 0, 0), unpack "i", $mode'`,
		unix.SYS_SET_MEMPOLICY, unix.MPOL_BIND, unix.SYS_GET_MEMPOLICY))
	wantOutput(t, runSpec(t, r, withGPU(spec)), "0 0 0")
	wantOutput(t, runSpec(t, r, withZeros(spec)), "-1 -1 -1")
}
