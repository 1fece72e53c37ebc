package pathtrace

import (
	"errors"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// A tracer's thread may be the one that started the launcher.
func TestTracerIgnoresTheChildrenOfItsThread(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	child := exec.Command("true")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	new(Tracer).run(child.Process.Pid)
	if err := child.Wait(); err != nil {
		t.Errorf("the tracer has waited for it: %v", err)
	}
}

// A second traced process stands in for the heir: the tracer's thread can wait for both.
func TestTracerEndsWithItsCommand(t *testing.T) {
	var pids []int
	for range 2 {
		cmd := exec.Command("sleep", "600")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // the tracer may have reaped it
		})
		pids = append(pids, cmd.Process.Pid)
	}
	ended := make(chan error, 1)
	linux.OnThread(func() {
		err := errors.Join(unix.PtraceSeize(pids[0]), unix.PtraceSeize(pids[1]), unix.Kill(pids[0], unix.SIGKILL))
		if err == nil {
			new(Tracer).run(pids[0])
		}
		ended <- err
	})
	select {
	case err := <-ended:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the tracer still waits after its command has ended")
	}
}
