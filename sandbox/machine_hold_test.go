package sandbox

import (
	"testing"
	"time"

	"holdfast/sandbox/internal/linux"
)

// A node that is stopped extends nothing: its sandboxes must end by
// themselves, and a node that goes on finds its runtime in working order.
// guards P3
func TestSandboxesEndWithTheirHold(t *testing.T) {
	needRoot(t)
	both(t, func(t *testing.T, r *Runtime) {
		s, _, _ := start(t, r, shell("trap '' TERM; sleep 1000 & wait"))
		l := r.launcher
		// Not by Extend, which could come later than it returns: no other one follows.
		if err := l.hold(linux.BootNanos() + int64(200*time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if res := s.Wait(); res.Reason != EndLost {
			t.Fatalf("ended with %+v", res)
		}
		<-l.dead
		r.Extend(time.Hour)
		next, err := r.Start(t.Context(), withDefaults(shell("exit 3")), Streams{})
		if err != nil {
			t.Fatal(err)
		}
		if res := next.Wait(); res.Reason != EndExit || res.ExitCode != 3 {
			t.Fatalf("the next sandbox ended with %+v", res)
		}
	})
}

// An extension holds: the deadline that it replaced passes without effect.
func TestExtensionReplacesTheDeadline(t *testing.T) {
	needRoot(t)
	r := testRuntime(t, 0)
	var res Result
	// On a busy machine the extension may come too late: then the next has more time.
	for d := 300 * time.Millisecond; res.Reason != EndCancelled && d < time.Minute; d *= 10 {
		s, _, _ := start(t, r, shell("sleep 1000"))
		first := linux.BootNanos() + int64(d)
		if err := r.launcher.hold(first); err != nil {
			t.Fatal(err)
		}
		r.Extend(time.Hour)
		eventually(t, "the first deadline", func() bool { return linux.BootNanos() > first+int64(50*time.Millisecond) })
		s.Kill(EndCancelled)
		res = s.Wait()
	}
	if res.Reason != EndCancelled {
		t.Fatalf("ended with %+v", res)
	}
}

// guards P3: a longer hold ends as soon as it is taken back.
func TestOutlastMovesBothWays(t *testing.T) {
	needRoot(t)
	r := testRuntime(t, 0)
	s, _, _ := start(t, r, shell("sleep 1000"))
	r.OutlastTo(linux.BootNanos() + int64(time.Hour))
	r.Extend(-time.Second)
	mustDo(t, r.sendHold())
	mustDo(t, r.sendHold()) // a launcher that was past its deadline would not have read this
	if !r.launcher.alive() {
		t.Fatal("the launcher ended with the lease")
	}
	r.OutlastTo(0)
	_ = r.ConfirmHold() // the launcher may exit before it answers
	if res := s.Wait(); res.Reason != EndLost {
		t.Fatalf("ended with %+v", res)
	}
}
