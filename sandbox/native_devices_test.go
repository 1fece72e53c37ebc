package sandbox

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/internal/poll"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

// A node with an experimental major number has no driver. Opening it fails with ENXIO where that is allowed.
const unusedMajor = 120

func deviceRuntime(t *testing.T, off protocol.Control) *Runtime {
	return runtimeOf(t, Config{Devices: true}, off)
}

// withZeros gives a sandbox /dev/zero under another name.
func withZeros(spec Spec) Spec {
	spec.Devices = &Devices{Nodes: []DeviceNode{{Path: "/dev/accel/zeros", Major: 1, Minor: 5}}}
	return spec
}

func TestSandboxHasItsDevicesAndTheirFiles(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := deviceRuntime(t, 0)
	library := filepath.Join(t.TempDir(), "library")
	mustDo(t, os.WriteFile(library, []byte("library\n"), 0o666))
	const script = `head -c 2 /dev/accel/zeros | od -An -tx1; echo >/dev/accel/zeros; echo >/dev/null
		cat /dev/.driver/lib/libx.so /sys/class/accel/zeros/name /proc/driver/accel
		for file in /dev/.driver/lib/libx.so.1 /dev/new /sys/new /proc/driver/accel; do (echo >$file) 2>/dev/null && echo wrote $file; done
		echo >/dev/shm/file; cat /sys/devices/system/cpu/online >/dev/null`
	programs := []string{"/usr/bin/head", "/usr/bin/od", "/bin/cat"}
	onRootFS := shell(script)
	onRootFS.RootFS = rootFSWith(t, append(programs, "/bin/sh")...)
	for name, spec := range map[string]Spec{"host": shell(script), "image": onRootFS, "writable": writable(t, shell(script), programs...)} {
		spec = withZeros(spec)
		spec.Devices.Files = []DeviceFile{
			{Path: DriverDir + "/lib/libx.so", Link: "libx.so.1"},
			{Path: DriverDir + "/lib/libx.so.1", Source: library},
			{Path: DriverDir + "/lib/libx.so/through-the-link", Text: "left out"},
			{Path: "/dev/null", Text: "left out"},
			{Path: "/sys/class/accel/zeros/name", Text: "name\n"},
			{Path: "/proc/driver/accel", Text: "version\n"},
		}
		t.Run(name, func(t *testing.T) { wantOutput(t, runSpec(t, r, spec), " 00 00\nlibrary\nname\nversion\n") })
	}
	wantOutput(t, runSpec(t, r, shell(`ls -d /dev/accel /dev/.driver /sys/class/accel /proc/driver/* 2>/dev/null`)), "")
}

// The mount of a grant ignores devices. With that wall down, the cgroup must still hold.
func TestDeviceFilterAllowsOnlyTheSandboxesOwn(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := deviceRuntime(t, protocol.CtlNoDev)
	dir := t.TempDir()
	mustDo(t, os.Chmod(dir, 0o755))
	for name, minor := range map[string]uint32{"own": 1, "readable": 2, "other": 3} {
		mustDo(t, unix.Mknod(filepath.Join(dir, name), unix.S_IFCHR, int(unix.Mkdev(unusedMajor, minor))))
		mustDo(t, os.Chmod(filepath.Join(dir, name), 0o666))
	}
	spec := shell(`for node in own readable other; do (exec </tmp/nodes/$node) 2>&1; (exec >/tmp/nodes/$node) 2>&1; done | sed 's/.*: //'`)
	spec.Mounts = []Mount{{Source: dir, Target: "/tmp/nodes"}} // where Landlock allows writing
	spec.Devices = &Devices{Nodes: []DeviceNode{
		{Path: "/dev/own", Major: unusedMajor, Minor: 1}, {Path: "/dev/readable", Major: unusedMajor, Minor: 2, ReadOnly: true},
	}}
	const allowed, refused = "No such device or address\n", "Operation not permitted\n"
	wantOutput(t, runSpec(t, r, spec), allowed+allowed+allowed+refused+refused+refused)
}

func TestDeviceClaimsLastAsLongAsAProcess(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r, other := deviceRuntime(t, 0), deviceRuntime(t, 0)
	claim := newParent()
	claimed := func() bool {
		claims, err := other.DeviceClaims()
		mustDo(t, err)
		return slices.Contains(claims, claim)
	}
	spec := withZeros(shell("true"))
	spec.Idle = true
	spec.Devices.Claims = []string{"first", claim}
	s, _, _ := start(t, r, spec)
	if !claimed() || s.HasDeviceOpen() {
		t.Errorf("claimed %t, and open %t", claimed(), s.HasDeviceOpen())
	}
	holder, err := s.Exec(t.Context(), Command{Command: []string{"/bin/sh", "-c", "exec 3</dev/accel/zeros; read line"}})
	mustDo(t, err)
	poll.True(t, "the device to be open", s.HasDeviceOpen)
	s.Kill(EndCancelled)
	holder.Wait(io.Discard, io.Discard)
	<-s.gone
	if claimed() {
		t.Error("the claim has outlasted its sandbox")
	}
}

func TestWritableProcForDevicesKeepsTheOOMScoreOrSaysSo(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := deviceRuntime(t, 0)
	const script = `(echo named >/proc/self/comm) 2>/dev/null && echo named
		(echo 999 >/proc/self/oom_score_adj) 2>/dev/null; (echo 999 >/proc/$$/oom_score_adj) 2>/dev/null; cat /proc/self/oom_score_adj`
	check := func(spec Spec, want string, lacksLayer bool) {
		t.Helper()
		o := runSpec(t, r, spec)
		wantOutput(t, o, want+"\n")
		if slices.Contains(o.Weaker, layerOOMScore) != lacksLayer {
			t.Errorf("with the output %q, the result names the missing layers %q", want, o.Weaker)
		}
	}
	for _, spec := range []Spec{withZeros(shell(script)), withZeros(writable(t, shell(script), "/bin/cat"))} {
		spec.Devices.WritableProc = true
		if r.CanPinOOMScore() {
			check(spec, "named\n"+layout.OOMScore, false)
		} else {
			check(spec, "named\n999", true)
		}
	}
	check(withZeros(shell(script)), layout.OOMScore, false)
}

func TestDevicesStayInTheirDirectories(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	for _, d := range []Devices{
		{Nodes: []DeviceNode{{Path: "/etc/passwd"}}}, {Nodes: []DeviceNode{{Path: "/dev/../etc/x"}}}, {Nodes: []DeviceNode{{Path: "/dev/pts/0"}}},
		{Files: []DeviceFile{{Path: "/sys"}}}, {Files: []DeviceFile{{Path: "/sys/fs/cgroup"}}}, {Files: []DeviceFile{{Path: "/proc/sys/x"}}},
	} {
		if _, invalid := errors.AsType[*ErrInvalidSpec](Spec{ID: "a", Command: []string{"a"}, Devices: &d}.Validate()); !invalid {
			t.Errorf("accepted %+v", d)
		}
	}
}

func TestTraceOfASandboxWithDevices(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	spec := withZeros(shell(`cat /dev/accel/absent 2>/dev/null & wait; (echo >/usr/file) 2>/dev/null; kill -USR1 $$`))
	spec.ID = "traced"
	result, failed, err := deviceRuntime(t, 0).Trace(t.Context(), spec, Streams{})
	mustDo(t, err)
	if result.Signal != "SIGUSR1" {
		t.Errorf("it ended with %+v", result)
	}
	for _, want := range []FailedPath{{Path: "/dev/accel/absent", Err: unix.ENOENT}, {Path: "/usr/file", Err: unix.EROFS}} {
		if !slices.Contains(failed, want) {
			t.Errorf("%v is not among %v", want, failed)
		}
	}
}
