package sandbox

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"holdfast/sandbox/internal/linux"
)

func idleSandbox(t *testing.T, r *Runtime, limits Limits) *Sandbox {
	s, _, _ := start(t, r, Spec{Command: []string{"a", "longer", "command", "than", "any", "other"}, Idle: true, Limits: limits})
	t.Cleanup(func() { s.Kill(EndCancelled); s.Wait() })
	return s
}

func execScript(ctx context.Context, t *testing.T, s *Sandbox, terminal bool, script string) (Result, string) {
	t.Helper()
	p, err := s.Exec(ctx, Command{Command: shell(script).Command, Terminal: terminal, Rows: 30, Columns: 100})
	if err != nil {
		t.Fatal(err)
	}
	var stdout, stderr bytes.Buffer
	return p.Wait(&stdout, &stderr), strings.ReplaceAll(stdout.String()+stderr.String(), "\r", "")
}

// guards P7
func TestExecHasTheTasksIsolation(t *testing.T) {
	inParallel(t)
	// Only Landlock keeps a process from writing its own name in /proc.
	const describe = `(
		grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp|SigBlk|SigIgn|Umask)' /proc/self/status
		cd /proc/self; readlink ns/*; cat cgroup limits mountinfo uid_map gid_map oom_score_adj; ls /proc/self/fd
		echo x > comm || echo landlocked
		unshare -U true || echo filtered
	) 2>/dev/null`
	both(t, func(t *testing.T, r *Runtime) {
		s, _, _ := start(t, r, shell(describe+" | cat >/tmp/a; mv /tmp/a /tmp/task; sleep 100"))
		defer s.Kill(EndCancelled)
		_, want := execScript(t.Context(), t, s, false, "until cat /tmp/task 2>/dev/null; do sleep 0.01; done")
		for _, fact := range []string{"Seccomp:\t2", "NoNewPrivs:\t1", "CapBnd:\t0000000000000000", "net:[", "filtered"} {
			if !strings.Contains(want, fact) {
				t.Fatalf("no %q in:\n%s", fact, want)
			}
		}
		if linux.LandlockABI() > 0 && !strings.Contains(want, "landlocked") {
			t.Error("the Landlock probe shows nothing")
		}
		for _, terminal := range []bool{false, true} {
			if res, got := execScript(t.Context(), t, s, terminal, describe+" | cat"); got != want {
				t.Errorf("terminal %v: %+v\n%s\nthe task has:\n%s", terminal, res, got, want)
			}
		}
	})
}

// guards P7
func TestExecSharesTheTasksLimits(t *testing.T) {
	r := testRuntime(t, 0)
	s := idleSandbox(t, r, Limits{MemoryBytes: 16 << 20})
	res, _ := execScript(t.Context(), t, s, false, "exec dd if=/dev/zero of=/dev/null bs=64M count=1")
	if res.Reason != EndOutOfMemory {
		t.Errorf("memory: %+v", res)
	}
	for _, pids := range []int64{1, 2} {
		if res, _ := execScript(t.Context(), t, idleSandbox(t, r, Limits{PIDs: pids}), false, "true"); res.Reason != EndStartFailed {
			t.Errorf("%d processes: %+v", pids, res)
		}
	}
	s = idleSandbox(t, r, Limits{CPUTime: 100 * time.Millisecond, WallTime: time.Minute})
	if res, _ := execScript(t.Context(), t, s, false, "while :; do :; done"); res.ExitCode == 0 || s.Wait().Reason != EndCPUTime {
		t.Errorf("CPU time: %+v, task %+v", res, s.Wait())
	}
	if _, err := s.Exec(t.Context(), Command{Command: []string{"true"}}); err == nil {
		t.Error("exec in an ended sandbox succeeded")
	}
}

func TestExecLifecycle(t *testing.T) {
	inParallel(t)
	s := idleSandbox(t, testRuntime(t, 0), Limits{WallTime: time.Minute})
	expect := func(terminal bool, script, want string, code int) {
		t.Helper()
		if res, got := execScript(t.Context(), t, s, terminal, script); got != want || res.ExitCode != code {
			t.Errorf("%s: %.100q, %+v", script, got, res)
		}
	}
	expect(false, "echo $# >/dev/stderr; kill -USR1 1; exit 3", "0\n", 3)
	expect(true, "stty size </dev/tty", "30 100\n", 0)
	expect(true, "yes | head -n 20000", strings.Repeat("y\n", 20000), 0)
	expect(false, "mkfifo a b; (cat a; echo late; echo alive >b) &", "", 0)
	expect(false, "echo >a; cat b", "alive\n", 0)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p, err := s.Exec(ctx, Command{Command: shell("sleep 100 & echo $! >pid; echo >a; wait").Command})
	if err != nil {
		t.Fatal(err)
	}
	expect(false, "cat a", "\n", 0)
	cancel()
	p.Wait(new(bytes.Buffer), new(bytes.Buffer))
	expect(false, "while test -e /proc/$(cat pid); do sleep 0.01; done", "", 0)
}
