package sandbox

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
	"holdfast/sandbox/internal/protocol"
)

func TestMain(m *testing.M) {
	RunIfChild()
	if name := os.Getenv("HOLDFAST_PROBE"); name != "" {
		runProbe(name, os.Args[1:])
		return
	}
	if parent := os.Getenv("HOLDFAST_NODE"); parent != "" {
		runNode(parent)
		return
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		os.RemoveAll(commonImageDir)
		os.RemoveAll(proberDir)
		os.Exit(code)
	}))
}

// needRoot skips where sandboxes cannot be made, but never in CI.
func needRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() == 0 {
		return
	}
	if os.Getenv("CI") == "true" {
		t.Fatal("CI must run the sandbox's tests as root")
	}
	t.Skip("needs root")
}

// inParallel is t.Parallel for a test that starts sandboxes. It must not measure time or the host's
// resources, change this process, or write a program, which another test's fork could hold open.
func inParallel(t *testing.T) {
	t.Helper()
	needRoot(t)
	commonImage(t) // while no other test runs
	t.Parallel()
}

var parents, ids atomic.Int64

func newParent() string { return fmt.Sprintf("test-%d-%d", os.Getpid(), parents.Add(1)) }

func newID() string { return fmt.Sprintf("a%d", ids.Add(1)) }

func testRuntime(t testing.TB, off protocol.Control) *Runtime { return poolRuntime(t, off, 0) }

// both runs a test with cold and with warm sandboxes: they must be alike.
func both(t *testing.T, test func(t *testing.T, r *Runtime)) {
	t.Run("cold", func(t *testing.T) { test(t, testRuntime(t, 0)) })
	t.Run("warm", func(t *testing.T) { test(t, poolRuntime(t, 0, 2)) })
}

func poolRuntime(t testing.TB, off protocol.Control, warm int) *Runtime {
	t.Helper()
	return runtimeOf(t, Config{Warm: warm}, off)
}

func runtimeOf(t testing.TB, cfg Config, off protocol.Control) *Runtime {
	t.Helper()
	needRoot(t)
	cfg.CgroupParent = newParent()
	r, err := newRuntime(cfg, off)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	if err := r.Check(); err != nil {
		t.Fatalf("this machine cannot isolate: %v", err)
	}
	return r
}

type outcome struct {
	Result
	stdout, stderr string
}

func (o outcome) String() string {
	return fmt.Sprintf("%+v\nstdout: %s\nstderr: %s", o.Result, o.stdout, o.stderr)
}

func withDefaults(spec Spec) Spec {
	if spec.ID == "" {
		spec.ID = newID()
	}
	spec.Env = append([]string{"PATH=/usr/bin:/bin"}, spec.Env...)
	return spec
}

// start starts a spec with output into buffers that may be read after Wait.
func start(t testing.TB, r *Runtime, spec Spec) (*Sandbox, *bytes.Buffer, *bytes.Buffer) {
	t.Helper()
	spec = inModeOf(t, r, spec)
	wantWarm := awaitWarm(t, r, spec)
	var out, errs bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	s, err := r.Start(ctx, withDefaults(spec), Streams{Stdout: &out, Stderr: &errs})
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	if wantWarm != s.warm {
		t.Errorf("sandbox is warm: %t, want %t", s.warm, wantWarm)
	}
	return s, &out, &errs
}

// awaitWarm waits for a warm sandbox, if the spec is to get one.
func awaitWarm(t testing.TB, r *Runtime, spec Spec) bool {
	if r.warmSize == 0 {
		return false
	}
	if !suits(spec) {
		return false
	}
	p := r.warm()
	p.wake()
	eventually(t, "a warm sandbox is ready", func() bool { return len(p.inits) > 0 })
	return true
}

// runSpec runs a spec to its end.
func runSpec(t testing.TB, r *Runtime, spec Spec) outcome {
	t.Helper()
	s, out, errs := start(t, r, spec)
	return outcome{s.Wait(), out.String(), errs.String()}
}

func shell(script string) Spec { return Spec{Command: []string{"/bin/sh", "-c", script}} }

// prober is the program with the functions of probe_test.go: this very one.
func prober(t testing.TB) string {
	t.Helper()
	self, err := os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		t.Fatal(err)
	}
	var file unix.Stat_t
	mustDo(t, unix.Stat(self, &file))
	if int(file.Uid) == os.Geteuid() {
		return self
	}
	// Under sudo the program is the user's, in a directory that a user namespace cannot enter.
	own, err := copyOfProber()
	mustDo(t, err)
	return own
}

// proberDir is made by copyOfProber, and removed by TestMain.
var proberDir string

var copyOfProber = sync.OnceValues(func() (string, error) {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return "", err
	}
	proberDir, err = os.MkdirTemp("", "holdfast-prober-")
	if err != nil {
		return "", err
	}
	name := filepath.Join(proberDir, "sandbox.test")
	// A child that inherited the open file would keep it from being executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(name, program, 0o700); err != nil {
		return "", err
	}
	return name, os.Chmod(name, 0o755)
})

// probe runs one of the functions of probe_test.go inside a sandbox, where its
// program is granted read-only.
func probe(t testing.TB, r *Runtime, spec Spec, name string, args ...string) outcome {
	t.Helper()
	return probeAt(t, r, spec, "/probe", name, args...)
}

func probeAt(t testing.TB, r *Runtime, spec Spec, target, name string, args ...string) outcome {
	t.Helper()
	spec.Mounts = append([]Mount{{Source: prober(t), Target: target}}, spec.Mounts...)
	spec.Command = append([]string{target}, args...)
	spec.Env = append(spec.Env, "HOLDFAST_PROBE="+name, "HOME=/tmp", "GORACE=atexit_sleep_ms=0")
	s, out, errs := start(t, r, spec)
	if name == "filter" {
		s.broker.Stop() // it needs the one seccomp listener that a process can have
	}
	return outcome{s.Wait(), out.String(), errs.String()}
}

func wantExit(t testing.TB, o outcome, code int) {
	t.Helper()
	if o.Reason != EndExit || o.ExitCode != code {
		t.Fatalf("want exit %d, got %s", code, o)
	}
}

func wantReason(t testing.TB, o outcome, why EndReason) {
	t.Helper()
	if o.Reason != why {
		t.Fatalf("want %s, got %s", why, o)
	}
}

// lines returns the output's lines as a set.
func lines(s string) map[string]bool {
	set := map[string]bool{}
	for l := range strings.Lines(s) {
		set[strings.TrimSpace(l)] = true
	}
	return set
}

// diskDir makes a folder that tasks can walk to, where files are on a disk also if
// /tmp is memory.
func diskDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "holdfast-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// eventually polls until ok, for states of the kernel that nothing announces.
var eventually = poll.True
