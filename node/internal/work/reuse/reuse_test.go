package reuse

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/sandbox"
)

func TestMain(m *testing.M) {
	sandbox.RunIfChild()
	os.Exit(m.Run())
}

func arrayTask() *attempt.Attempt {
	spec := &fsm.Spec{Element: &fsm.JobElement{ArraySize: 10}}
	spec.Shape.Step = fsm.StepRef{Job: 1}
	return &attempt.Attempt{Run: worker.Run{Owner: "ann", Spec: spec}}
}

// host runs attempts as the executor does.
type host struct {
	t       *testing.T
	runtime *sandbox.Runtime
	store   Store
	started int
	held    atomic.Int32 // images
}

func newHost(t *testing.T) *host {
	t.Helper()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	runtime, err := sandbox.New(sandbox.Config{CgroupParent: fmt.Sprint("test-reuse-", os.Getpid())})
	if err != nil {
		t.Fatal(err)
	}
	h := &host{t: t, runtime: runtime}
	t.Cleanup(func() {
		h.store.Close()
		if err := runtime.Close(); err != nil || h.held.Load() != 0 {
			t.Errorf("%d images are still held: %v", h.held.Load(), err)
		}
	})
	return h
}

// run reports whether the attempt got a parked sandbox.
func (h *host) run(a *attempt.Attempt, script string) (reused bool) {
	h.t.Helper()
	h.started++
	a.Sandbox = sandbox.Spec{ID: fmt.Sprint("a", h.started), Owner: a.Owner, Command: []string{"/bin/sh", "-c", script}}
	holdImage := func(_ context.Context, a *attempt.Attempt) error {
		h.held.Add(1)
		a.Hold("image", func() { h.held.Add(-1) })
		return nil
	}
	if err := a.Prepare(h.t.Context(), []attempt.Hook{h.store.Hook, holdImage}); err != nil {
		h.t.Fatal(err)
	}
	before := h.runtime.Stats().Reused
	box, err := h.runtime.Start(h.t.Context(), a.Sandbox, sandbox.Streams{})
	if err != nil {
		h.t.Fatal(err)
	}
	if res := box.Wait(); res.ExitCode != 0 {
		h.t.Fatalf("%+v", res)
	}
	h.store.Finish(a, box)
	return h.runtime.Stats().Reused > before
}

// settle runs tasks until one gets a parked sandbox. A busy machine may take several.
func (h *host) settle() {
	h.t.Helper()
	poll.True(h.t, "a sandbox is used again", func() bool { return h.run(arrayTask(), "true") })
}

// guards P7
func TestSandboxGoesOnlyToItsArray(t *testing.T) {
	h := newHost(t)
	for name, change := range map[string]func(*attempt.Attempt){
		"another owner":     func(a *attempt.Attempt) { a.Owner = "bob" },
		"another namespace": func(a *attempt.Attempt) { a.Spec.Shape.Namespace = "other" },
		"another job":       func(a *attempt.Attempt) { a.Spec.Shape.Step.Job++ },
		"another step":      func(a *attempt.Attempt) { a.Spec.Shape.Step.Step++ },
		"a lone task":       func(a *attempt.Attempt) { a.Spec.Element = nil },
		"a batch":           func(a *attempt.Attempt) { a.Spec.Shape.BatchSize = 2 },
		"--batch 1":         func(a *attempt.Attempt) { a.Spec.Shape.Unbatched = true },
		"a second attempt":  func(a *attempt.Attempt) { a.Key.Attempt = 2 },
		"--on-lost fail":    func(a *attempt.Attempt) { a.Spec.Shape.OnLost = fsm.OnLostFail },
		"--resume":          func(a *attempt.Attempt) { a.Spec.Resume = true },
		"a task on gVisor":  func(a *attempt.Attempt) { a.Spec.Runtime = fsm.RuntimeGVisor },
	} {
		h.settle()
		a := arrayTask()
		change(a)
		if h.run(a, "true") {
			t.Errorf("%s got the array's sandbox", name)
		}
	}
}

func TestArrayThatReadsItsTotalsGetsOnlyNewSandboxes(t *testing.T) {
	h := newHost(t)
	h.run(arrayTask(), "cat /sys/fs/cgroup/cpu.stat || cat /sys/fs/cgroup/cpu/cpu.stat")
	for range 3 {
		if a := arrayTask(); h.run(a, "true") || a.Sandbox.Reusable {
			t.Fatal("a later task could have had to run twice")
		}
	}
}

func TestParkedSandboxHoldsItsImageUntilItExpires(t *testing.T) {
	h := newHost(t)
	h.settle()
	h.settle()
	if held := h.held.Load(); held > 1 {
		t.Errorf("the image is held %d times", held)
	}
	poll.True(t, "the image is released", func() bool { return h.held.Load() == 0 })
	if h.run(arrayTask(), "true") {
		t.Error("an expired sandbox was used")
	}
}

func TestArrayThatLeavesTracesIsSeldomChecked(t *testing.T) {
	h := newHost(t)
	const tasks = 40
	checked := 0
	for range tasks {
		a := arrayTask()
		if h.run(a, ": >/tmp/file") {
			t.Fatal("a sandbox with a file was used again")
		}
		if a.Sandbox.Reusable {
			checked++
		}
	}
	if checked > tasks/2 {
		t.Errorf("%d of %d tasks were checked", checked, tasks)
	}
	h.settle()
}
