//go:build interop

//interop:apt gcc libc6-dev libhsa-runtime64-1
//interop:conda cuda-compat=12 rocr-runtime=6.3

package devices

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// These tests start the vendors' libraries on the server of server_test.go, outside and inside a
// sandbox. They show that a sandbox hides nothing on the way, and not that anything computes.

func init() { sandbox.RunIfChild() }

// toolsVariable has the directory of testdata's programs, in a test process that has its own mounts.
const toolsVariable = "HOLDFAST_TEST_GPU_TOOLS"

// condaFile returns a file of a package that .ci/interop has added to PATH.
func condaFile(t *testing.T, pattern string) string {
	for _, bin := range filepath.SplitList(os.Getenv("PATH")) {
		if found, _ := filepath.Glob(filepath.Join(bin, "..", pattern)); len(found) > 0 {
			return found[0]
		}
	}
	t.Fatalf("no prefix in PATH has %s: run make interop", pattern)
	return ""
}

// gpuServer is a machine whose files are in the place of the host's.
type gpuServer struct {
	*machine
	tools   string
	runtime *sandbox.Runtime
}

// onGPUServer runs the test again in a mount namespace.
func onGPUServer(t *testing.T, test func(*gpuServer)) {
	if tools := os.Getenv(toolsVariable); tools != "" {
		test(newGPUServer(t, tools))
		return
	}
	tools := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{
		{"gcc", "-Wall", "-Itestdata", "-shared", "-fPIC", "-o", tools + "/standin.so", "testdata/standin.c"},
		{"gcc", "-Wall", "-o", tools + "/start", "testdata/start.c"},
		{"env", toolsVariable + "=" + tools, "unshare", "--mount", "--propagation=private", self, "-test.v", "-test.run=^" + t.Name() + "$"},
	} {
		output, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
		t.Logf("%s\n%s", command, output)
		if err != nil {
			t.Fatal(err)
		}
	}
}

func newGPUServer(t *testing.T, tools string) *gpuServer {
	m := newMachine(t)
	m.must(unix.Mount("tmpfs", m.root, "tmpfs", 0, ""))
	t.Cleanup(func() { m.must(unix.Unmount(m.root, unix.MNT_DETACH)) })
	m.addServer()
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		m.write("dev/"+name, "")
		m.must(unix.Mount("/dev/"+name, m.place("dev/"+name), "", unix.MS_BIND, ""))
	}
	m.place("dev/shm/any")
	// A sandbox can mount its /proc only while an uncovered one is in sight.
	m.must(unix.Mount("proc", filepath.Dir(m.place("uncovered/any")), "proc", 0, ""))
	for _, dir := range []string{"/dev", "/proc/driver", "/sys/bus", "/sys/class", "/sys/dev", "/sys/devices", "/sys/module"} {
		m.must(unix.Mount(m.root+dir, dir, "", unix.MS_BIND|unix.MS_REC, ""))
	}
	rt, err := sandbox.New(sandbox.Config{CgroupParent: fmt.Sprint("vendors-", os.Getpid()), Devices: true})
	m.must(err)
	t.Cleanup(func() { m.must(rt.Close()) })
	return &gpuServer{m, tools, rt}
}

func (s *gpuServer) environ() []string {
	cpus, err := os.ReadFile(s.root + "/proc/cpuinfo")
	s.must(err)
	return []string{
		"PATH=/usr/bin:/bin:/usr/sbin:" + s.tools, "HOME=" + s.root, "LD_PRELOAD=" + s.tools + "/standin.so", "STANDIN_CPUINFO=" + string(cpus),
		fmt.Sprintf("STANDIN_DEVICES=Character devices:\n%d nvidia\n%d nvidia-uvm\n\n", nvidiaMajor, uvmMajor),
	}
}

// outside returns the output of a script on the server itself.
func (s *gpuServer) outside(script string) string {
	s.t.Helper()
	command := exec.CommandContext(s.t.Context(), "/bin/sh", "-c", script)
	command.Env = s.environ()
	output, err := command.CombinedOutput()
	s.t.Logf("outside:\n%s", output)
	s.must(err)
	return string(output)
}

// inside returns the output of a script in a sandbox with some units and directories of the server.
// The script must lack nothing in /dev, /proc and /sys but the other units.
func (s *gpuServer) inside(offer string, wanted fsm.Devices, script string, dirs ...string) string {
	s.t.Helper()
	pool := s.pool(offer)
	grant, _ := s.take(pool, wanted)
	spec := sandbox.Spec{
		ID: "vendor", Command: []string{"/bin/sh", "-c", script}, Env: grant.Environ(s.environ()), Devices: grant.Devices,
		Limits: sandbox.Limits{MemoryBytes: 1 << 30, CPUMillis: 1000, WallTime: 5 * time.Minute},
	}
	for _, dir := range append(dirs, s.tools) {
		spec.Mounts = append(spec.Mounts, sandbox.Mount{Source: dir, Target: dir})
	}
	output := new(tail)
	result, failed, err := s.runtime.Trace(s.t.Context(), spec, sandbox.Streams{Stdout: output, Stderr: output})
	s.must(err)
	if result.ExitCode != 0 {
		s.t.Errorf("the sandbox has ended with %+v", result)
	}
	inv := scan(pool.offers, pool.config)
	for _, f := range failed {
		ofKernel := slices.ContainsFunc([]string{"/dev", "/proc", "/sys"}, func(dir string) bool { return within(f.Path, dir) })
		if ofKernel && isLack(f) && !inv.isOfAnother(f.Path, &unit{nodes: grant.Devices.Nodes}) {
			s.t.Errorf("only in the sandbox, %s: %v", f.Path, f.Err)
		}
	}
	return output.String()
}

func (s *gpuServer) wantOutput(got, want string) {
	s.t.Helper()
	if got != want {
		s.t.Errorf("the output is\n%s\nwant\n%s", got, want)
	}
}

func (s *gpuServer) checkROCm(library string, dirs ...string) {
	const offer, cpus, gpu = "gpu=/dev/dri/renderD*", "hsa_init 0\nagent Test CPU\nagent Test CPU\n", "agent gfx908\n"
	s.wantOutput(s.outside("start "+library), cpus+gpu+gpu)
	s.wantOutput(s.inside(offer, "gpu=2", "start "+library, dirs...), cpus+gpu+gpu)
	s.wantOutput(s.inside(offer, "gpu=1", "start "+library, dirs...), cpus+gpu)
}

func TestInteropROCmOfDebian(t *testing.T) {
	onGPUServer(t, func(s *gpuServer) { s.checkROCm("libhsa-runtime64.so.1") })
}

func TestInteropROCm6(t *testing.T) {
	library := condaFile(t, "lib/libhsa-runtime64.so.1")
	onGPUServer(t, func(s *gpuServer) { s.checkROCm(library, filepath.Dir(library)) })
}

const libcuda = "cuda-compat/libcuda.so.*.*"

func TestInteropCUDA(t *testing.T) {
	library := condaFile(t, libcuda)
	onGPUServer(t, func(s *gpuServer) {
		start := "STANDIN_VERSION=" + strings.TrimPrefix(filepath.Base(library), "libcuda.so.") + " start "
		onHost := s.outside(start + library)
		if !strings.Contains(onHost, "request 2a 214") {
			t.Fatal("the library has not asked the driver about its GPUs")
		}
		s.wantOutput(s.inside("a100=/dev/nvidia*", "a100=2", start+library, filepath.Dir(library)), onHost)
		s.wantOutput(s.inside(s.offerByCDI(library), "gpu=2", start+"libcuda.so.1"), onHost)
	})
}

func (s *gpuServer) offerByCDI(library string) string {
	s.write("etc/nvidia.yaml", spec("nvidia.com/gpu", device("0", "nvidia0"), device("1", "nvidia1"))+
		fmt.Sprintf("containerEdits: {deviceNodes: %s, mounts: [{hostPath: %s, containerPath: /usr/lib/%s}]}",
			nodeList("nvidiactl", "nvidia-uvm", "nvidia-uvm-tools"), library, filepath.Base(library)))
	return "gpu=nvidia.com/gpu"
}

// The script looks for the driver as Triton does.
func TestInteropLdconfigListsTheDriver(t *testing.T) {
	const script = `ldconfig -p | grep -q libc.so.6 && ls "$(dirname "$(ldconfig -p | sed -n '$s/.*libcuda.so.* => //p')")"/libcuda.so $TRITON_LIBCUDA_PATH/libcuda.so.1`
	library := condaFile(t, libcuda)
	onGPUServer(t, func(s *gpuServer) {
		s.wantOutput(s.inside(s.offerByCDI(library), "gpu=1", script), "/dev/.driver/usr/lib/libcuda.so\n/dev/.driver/usr/lib/libcuda.so.1\n")
	})
}

// The script walks from each GPU up to its CPU as NCCL does, which cannot start without a real GPU.
func TestInteropGPUsBehindASwitch(t *testing.T) {
	const script = `set -e; for bus in 0000:03 0000:83; do
		cd -P /sys/class/pci_bus/$bus/../../$bus:00.0
		cat /sys/devices/system/node/node$(cat numa_node)/cpumap
		while [ -e class ]; do pwd; cat class vendor device subsystem_vendor subsystem_device max_link_speed max_link_width numa_node; cd ..; done
	done`
	onGPUServer(t, func(s *gpuServer) {
		s.wantOutput(s.inside("gpu=/dev/nvidia*", "gpu=1", script), s.outside(script))
		s.wantOutput(s.inside("gpu=/dev/nvidia*", "gpu=1", `echo /dev/nvidia?; find /sys/devices -name config | sed 's/.*0000://'`), "/dev/nvidia0\n03:00.0/config\n")
	})
}
