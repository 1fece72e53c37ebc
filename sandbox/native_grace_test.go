package sandbox

import (
	"bufio"
	"io"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// startUntilReady runs a script until it prints its first line. The function that
// it returns waits for the end, and returns the rest of the output.
func startUntilReady(t *testing.T, r *Runtime, script string) (*Sandbox, func() string) {
	t.Helper()
	pr, pw := io.Pipe()
	t.Cleanup(func() { pr.Close() })
	s, err := r.Start(t.Context(), withDefaults(shell(script)), Streams{Stdout: pw})
	if err != nil {
		t.Fatal(err)
	}
	go func() { s.Wait(); pw.Close() }()
	out := bufio.NewReader(pr)
	if _, err := out.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return s, func() string {
		rest, _ := io.ReadAll(out)
		return string(rest)
	}
}

func TestGraceOutlastsTheCommand(t *testing.T) {
	inParallel(t)
	// The child saves its work only after its parent, the command, is gone.
	const child = `sh -c 'trap "while kill -0 $PPID; do :; done; sleep 0.1; echo saved; exit" TERM; echo ready; for i in $(seq 3000); do sleep 0.01; done'; true`
	r := testRuntime(t, 0)
	for name, script := range map[string]string{"same group": child, "own session": "setsid " + child} {
		t.Run(name, func(t *testing.T) {
			s, rest := startUntilReady(t, r, script)
			s.Stop(EndTimeout, time.Hour)
			if got := rest(); got != "saved\n" || s.Wait().Reason != EndTimeout {
				t.Errorf("output %q, result %+v", got, s.Wait())
			}
		})
	}
}

// Many programs skip their cleanup at a second SIGTERM.
func TestStopSignalsTheCommandsGroupOnce(t *testing.T) {
	inParallel(t)
	// The command outlives its child's first signal, so that a second cannot merge with it. The child
	// outlives the signal to another session, which is sent after the command's exit.
	const script = `await='await() { until [ -e /tmp/$1 ]; do sleep 0.01; done; }'
		eval "$await"
		trap 'await first; exit' TERM
		sh -c "$await"'; trap "echo TERM; : >/tmp/first" TERM; await session; echo ready; await last' &
		setsid sh -c "$await"'; trap ": >/tmp/last" TERM; : >/tmp/session; await last' &
		wait`
	s, rest := startUntilReady(t, testRuntime(t, 0), script)
	s.Stop(EndTimeout, time.Minute)
	if got := rest(); got != "TERM\n" {
		t.Errorf("the child got %q, want one TERM", got)
	}
}

func TestGraceEnds(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	const stubborn = `sh -c 'trap "" TERM; echo ready; sleep 30; echo survived'; true`
	s, rest := startUntilReady(t, r, stubborn)
	s.Stop(EndTimeout, 100*time.Millisecond)
	if got := rest(); got != "" {
		t.Errorf("after the grace period: %q", got)
	}
	s, rest = startUntilReady(t, r, stubborn)
	command := linux.PIDOf(s.command)
	s.Stop(EndTimeout, time.Hour)
	eventually(t, "the command has exited", func() bool { return unix.Kill(command, 0) != nil })
	s.Kill(EndLost)
	if got := rest(); got != "" {
		t.Errorf("after Kill: %q", got)
	}
}

// A program may hang at its pids limit, and then exit cleanly on SIGTERM.
func TestStoppedTaskReportsPIDsLimit(t *testing.T) {
	inParallel(t)
	s, _ := startUntilReady(t, testRuntime(t, 0), "trap 'exit 0' TERM; sleep 60 & (for i in $(seq 70); do sleep 60 & done); echo ready; wait")
	s.Stop(EndTimeout, time.Minute)
	if res := s.Wait(); res.ExitCode != 0 || !res.PIDsReached {
		t.Errorf("%+v", res)
	}
}
