//go:build gvisor

package guest_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"holdfast/sandbox"
	"holdfast/sandbox/guest"
)

func TestMain(m *testing.M) {
	guest.RunIfAgent(func(*guest.Machine) func(net.Conn) { return func(net.Conn) {} })
	sandbox.RunIfChild()
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// machine is a runtime with an image that has BusyBox and the user 1000.
type machine struct {
	*sandbox.GVisor
	native *sandbox.Runtime
	image  string
}

func cgroupParent(t *testing.T) string {
	return fmt.Sprintf("guest-%d-%s", os.Getpid(), strings.ToLower(t.Name()))
}

func newMachine(t *testing.T) machine {
	t.Parallel()
	rt, err := sandbox.New(sandbox.Config{CgroupParent: cgroupParent(t)})
	check(t, err)
	m := machine{sandbox.NewGVisor(rt, os.Getenv("TESTED_GVISOR")), rt, t.TempDir()}
	t.Cleanup(func() {
		m.Close()
		check(t, rt.Close())
	})
	if a := m.Try(t.Context(), t.TempDir()); !a.Available {
		t.Fatalf("%s; run make test-gvisor as root", a.Detail)
	}
	text, err := exec.Command("sh", "-ec", `cd "$0"; chmod 755 .; mkdir bin etc; cp /bin/busybox bin
		for name in $(bin/busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
		printf 'root:x:0:0::/root:/bin/sh\nuser:x:1000:1000::/:/bin/sh\n' >etc/passwd`, m.image).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return m
}

func (m machine) spec(t *testing.T, script string) sandbox.Spec {
	volume, err := sandbox.OpenVolume(t.Context(), t.TempDir()+"/volume", 32<<20)
	check(t, err)
	t.Cleanup(func() { volume.Close() })
	return sandbox.Spec{
		ID: "test", Command: []string{"sh", "-c", script}, Env: []string{"PATH=/bin"}, WorkDir: "/",
		RootFS: m.image, Writable: true, Overlay: &sandbox.Overlay{Volume: volume},
		Limits: sandbox.Limits{MemoryBytes: 128 << 20, CPUMillis: 1000, WallTime: 10 * time.Minute},
	}
}

func (m machine) run(t *testing.T, spec sandbox.Spec) (string, sandbox.Result) {
	t.Helper()
	var out bytes.Buffer
	g, err := m.Start(t.Context(), spec, sandbox.Streams{Stdout: &out, Stderr: &out})
	check(t, err)
	result := g.Wait()
	return out.String(), result
}

// start starts a guest, from a memory image unless that is "". It ends with the test at the latest.
func (m machine) start(t *testing.T, spec sandbox.Spec, memory string) *sandbox.Guest {
	t.Helper()
	g, err := m.Restore(t.Context(), spec, sandbox.Streams{}, memory)
	check(t, err)
	t.Cleanup(func() { g.Wait() })
	return g
}

// directoryOf returns a directory with a file that only its owner can read.
func directoryOf(t *testing.T, owner int) string {
	dir := t.TempDir()
	check(t, os.WriteFile(dir+"/file", []byte("text\n"), 0o600))
	check(t, os.Chown(dir+"/file", owner, owner))
	check(t, os.Chown(dir, owner, owner))
	return dir
}

const anyOutput = "*"

func TestGuest(t *testing.T) {
	m := newMachine(t)
	for _, c := range []struct {
		name, script string
		change       func(*sandbox.Spec)
		want         string
		reason       sandbox.EndReason
	}{
		{"its own kernel", `dmesg | grep -c gVisor; grep MemTotal /proc/meminfo | tr -s ' '`, nil, "1\nMemTotal: 131072 kB\n", sandbox.EndExit},
		{"CPU limit", `cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us; nproc`, func(s *sandbox.Spec) { s.Limits.MaxCPUMillis = 2500 },
			fmt.Sprintf("250000\n%d\n", min(3, runtime.NumCPU())), sandbox.EndExit},
		{"real users", `echo x >/answer; chmod 600 /answer; su user -c 'id -u; cat /answer' || true`, nil, "1000\ncat: can't open '/answer': Permission denied\n", sandbox.EndExit},
		{"the agent takes no requests from inside", `echo '{}' | nc -w 2 192.0.0.6 1 | wc -c; kill -9 1; echo alive`, nil, "0\nalive\n", sandbox.EndExit},
		{"signals to the agent", `for signal in $(seq 64); do kill -$signal 1; done; sleep 0.5; echo alive`, nil, "alive\n", sandbox.EndExit},
		{"root breaks the agent", `grep ' rw-p ' /proc/1/maps | while IFS='- ' read from to rest; do
			dd if=/dev/zero of=/proc/1/mem bs=4096 seek=$((0x$from / 4096)) count=256 conv=notrunc; done; sleep 60`, nil, anyOutput, sandbox.EndSignal},
		{"no dangling links to CAs", `cp -RL /run/secrets/.egress-ca.p12 /run/secrets/.egress-chromium.json /tmp`, nil, "", sandbox.EndExit},
		{"nothing of the host", `ls /; ls /run/secrets; ip -o link | wc -l; nc -w 2 192.0.0.5 22 2>&1 | grep -c refused`, nil, "bin\ndev\netc\nproc\nrun\nsys\ntmp\n2\n1\n", sandbox.EndExit},
		{"no route without a gateway", `nc -w 2 192.0.2.1 80 2>&1 | grep -o 'Network is unreachable'`, nil, "Network is unreachable\n", sandbox.EndExit},
		{"one greedy process", `tail /dev/zero; echo $?`, nil, "Killed\n137\n", sandbox.EndExit},
		{"many greedy processes", `for i in $(seq 24); do awk 'BEGIN { for (;;) a[i++] = sprintf("%65536s", "") }' & done; wait; echo alive`, nil, "alive\n", sandbox.EndExit},
		{"a greedy command", `exec tail /dev/zero`, nil, "", sandbox.EndOutOfMemory},
		{"a fork bomb", `(while :; do sleep 60 & done) 2>&1 | head -n 1 | grep -o fork`, func(s *sandbox.Spec) { s.Limits.PIDs = 16 }, "fork\n", sandbox.EndExit},
		{"CPU time", `while :; do :; done`, func(s *sandbox.Spec) { s.Limits.CPUTime = time.Second }, "", sandbox.EndCPUTime},
		{"secrets and input", `cat /run/secrets/key - >/dev/stderr`, func(s *sandbox.Spec) {
			s.User, s.Stdin, s.Secrets = &sandbox.User{UID: 1000, GID: 1000}, []byte("put"), []sandbox.Secret{{Name: "key", Value: []byte("in")}}
		}, "input", sandbox.EndExit},
		{"a host's path and a shared input", `cat /data/file; touch /data/new; echo more >>/work/file; cat /work/file; touch /scratch/new`, func(s *sandbox.Spec) {
			s.User, s.Scratch = &sandbox.User{UID: 1000, GID: 1000}, &sandbox.Scratch{Target: "/scratch", Bytes: 1 << 20, Inodes: 8}
			s.Mounts = []sandbox.Mount{{Source: directoryOf(t, 1234), Target: "/data"}}
			volume, err := sandbox.NewMemoryVolume("/work", 1<<20)
			check(t, err)
			t.Cleanup(func() { volume.Close() })
			s.Volume, s.VolumeLayers = volume, []string{directoryOf(t, 0)}
		}, "text\ntouch: /data/new: Read-only file system\ntext\nmore\n", sandbox.EndExit},
		{"no such program", ``, func(s *sandbox.Spec) { s.Command = []string{"missing"} }, "", sandbox.EndStartFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := m.spec(t, c.script)
			if c.change != nil {
				c.change(&spec)
			}
			if out, result := m.run(t, spec); out != c.want && c.want != anyOutput || result.Reason != c.reason {
				t.Errorf("%q and %+v, want %q and %s", out, result, c.want, c.reason)
			}
		})
	}
}

// guards P3
func TestGuestEndsAtTheDeadline(t *testing.T) {
	m := newMachine(t)
	g, err := m.Start(t.Context(), m.spec(t, "sleep 600"), sandbox.Streams{})
	check(t, err)
	m.native.Extend(time.Millisecond)
	if result := g.Wait(); result.Reason != sandbox.EndLost {
		t.Errorf("%+v, want it lost", result)
	}
	m.native.Extend(time.Hour)
	if out, result := m.run(t, m.spec(t, "echo next")); out != "next\n" {
		t.Errorf("%q and %+v after the next lease", out, result)
	}
}

func TestGuestIsKilledBeforeTheNode(t *testing.T) {
	m := newMachine(t)
	m.start(t, m.spec(t, "sleep 600"), "")
	// The guest may get the cgroup of the trial, which keeps its name.
	parent := cgroupParent(t) + "/"
	found := 0
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		groups, _ := os.ReadFile(dir + "/cgroup")
		score, err := os.ReadFile(dir + "/oom_score_adj")
		if err != nil || !strings.Contains(string(groups), parent) {
			continue
		}
		found++
		if string(score) != "900\n" {
			t.Errorf("%s has the OOM score %s", dir, score)
		}
	}
	if found < 2 {
		t.Errorf("its cgroup has %d processes", found)
	}
}

func TestGuestSaysWhetherItIsAlone(t *testing.T) {
	m := newMachine(t)
	busy := m.start(t, m.spec(t, "echo >/tmp/started; sleep 600"), "")
	awaitLines(t, busy, "/tmp/started", 1)
	empty := m.spec(t, "")
	empty.Idle = true
	alone := m.start(t, empty, "")
	if !busy.AskBusy(t.Context()) || alone.AskBusy(t.Context()) {
		t.Errorf("with a process: %t; without: %t", busy.AskBusy(t.Context()), alone.AskBusy(t.Context()))
	}
}

func TestFailureNamesEveryLimit(t *testing.T) {
	m := newMachine(t)
	spec := m.spec(t, `tail /dev/zero; cat /dev/zero >/dev/shm/f; for i in $(seq 20); do sleep 60 & done`)
	spec.Limits.PIDs = 8
	if out, res := m.run(t, spec); !res.MemoryReached || !res.ShmFull || !res.PIDsReached {
		t.Errorf("%+v: %s", res, out)
	}
}

func TestProcessLimitIsNamedAlthoughLeftoversAreKilled(t *testing.T) {
	m := newMachine(t)
	spec := m.spec(t, `for i in 1 2 3 4 5; do sleep 60 >/dev/null 2>&1 & done`)
	spec.Limits.PIDs = 3
	spec.Ending.OnlyFilters = true
	if out, res := m.run(t, spec); !res.PIDsReached {
		t.Errorf("%+v: %s", res, out)
	}
}
