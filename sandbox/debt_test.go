package sandbox

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A system call goes on when its group's CPU quota is used up, and the group owes
// what it takes. Until that is paid back none of its processes runs again, not even
// to die.

// debtor takes a second in one call, at a hundredth of a processor.
var debtor = Spec{
	Command: []string{"/bin/sh", "-c", `echo up; dd if=/dev/urandom of=/dev/null bs=300M count=1 & for i in 1 2 3 4; do while :; do :; done & done; wait`},
	Limits:  Limits{CPUMillis: 10, MemoryBytes: 512 * mib},
}

// longDebt is what a debtor owes at least, as the time in which its quota pays it.
const longDebt = 25 * time.Second

// owed says how long a sandbox's quota takes to pay what its processes owe.
func owed(s *Sandbox) time.Duration {
	used, _ := s.group.CPU()
	return used*time.Duration(1000/debtor.Limits.CPUMillis) - time.Since(s.started)
}

// kernelLends skips where the kernel holds processes up within their calls, but never
// in CI: before Linux 6.18 there are next to no debts.
func kernelLends(t *testing.T) {
	t.Helper()
	if readHostFacts().atLeast(6, 18) {
		return
	}
	if os.Getenv("CI") == "true" {
		t.Fatal("CI must run the tests of CPU debts on Linux 6.18 or later")
	}
	t.Skip("this kernel lets nobody overdraw a quota")
}

func startDebtor(t *testing.T, r *Runtime) *Sandbox {
	t.Helper()
	s, _, _ := start(t, r, debtor)
	eventually(t, "it owes a lot", func() bool { return owed(s) > longDebt })
	return s
}

// wantHeldUp shows that a debt which nobody forgives keeps a killed task alive. On a
// busy machine the kernel lets some die at once all the same, so the attack has
// several tries, as an attacker would.
func wantHeldUp(t *testing.T, lives func() bool) {
	t.Helper()
	const tries = 10
	for range tries {
		if lives() {
			return
		}
	}
	t.Errorf("with nobody to forgive them %d debtors died as fast: the test sees nothing", tries)
}

// guards P3
func TestAttackDebt(t *testing.T) {
	kernelLends(t)
	both(t, func(t *testing.T, r *Runtime) {
		s := startDebtor(t, r)
		pids := groupPIDs(t, s)
		began := time.Now()
		s.Kill(EndCancelled)
		if res := s.Wait(); res.Reason != EndCancelled {
			t.Errorf("%+v", res)
		}
		wantGone(t, pids)
		took := time.Since(began)
		t.Logf("gone after %v", took)
		if took > longDebt/2 {
			t.Errorf("it was gone after %v, and owed %v", took, longDebt)
		}
	})
	r := testRuntime(t, ctlDebt)
	wantHeldUp(t, func() bool {
		s := startDebtor(t, r)
		other, _, _ := start(t, r, shell("sleep 1000"))
		s.Kill(EndCancelled)
		other.Kill(EndCancelled)
		other.Wait()
		lives := !s.over()
		s.group.ReleaseCPU()
		s.Wait()
		return lives
	})
}

// A launcher that died is gone when its last sandbox is. Nobody waits for that, and
// nobody has to.
func TestKilledLauncherForgivesDebts(t *testing.T) {
	kernelLends(t)
	r := testRuntime(t, 0)
	s := startDebtor(t, r)
	if err := r.launcher.proc.Kill(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	wantExit(t, runSpec(t, r, shell("true")), 0)
	if res := s.Wait(); res.Reason != EndLost {
		t.Errorf("%+v", res)
	}
	if took := time.Since(began); took > longDebt/2 {
		t.Errorf("it took %v with a debt of %v", took, longDebt)
	}
}

// A task that owes more CPU time than its quota gives it in a minute is gone with the
// node, too, long before that would be paid back.
//
// guards P3
func TestKilledNodeForgivesDebts(t *testing.T) {
	needRoot(t)
	kernelLends(t)
	t.Setenv("HOLDFAST_DEBT", "1")
	killed := func(off control) []int {
		t.Setenv("HOLDFAST_OFF", fmt.Sprint(uint32(off)))
		parent := newParent()
		node, pids := startNode(t, parent)
		t.Cleanup(func() { succeed(t, parent) }) // which lifts the quotas
		if err := node.Process.Signal(unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		_ = node.Wait()
		return pids
	}
	pids, began := killed(0), time.Now()
	wantGone(t, pids)
	took := time.Since(began)
	t.Logf("gone after %v", took)
	if took > longDebt/2 {
		t.Errorf("they were gone after %v, and owed %v", took, longDebt)
	}
	// As many as that can be killed in the time, and these still live.
	wantHeldUp(t, func() bool {
		pids, began := killed(ctlDebt), time.Now()
		eventually(t, "as much time again", func() bool { return time.Since(began) > took })
		return slices.ContainsFunc(pids, func(pid int) bool { return !ended(pid) })
	})
}
