package sandbox

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/sandbox/internal/lateoutput"
)

func TestOutputThroughAFilterIsWhole(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	idle := idleSandbox(t, r, Limits{})
	for name, filter := range map[string]string{
		"tee":            "tee /tmp/log",
		"sleeps first":   "sleep 0.4; cat",
		"at the end":     "sort",
		"computes first": "end=$((${EPOCHREALTIME/./} + 500000)); while ((${EPOCHREALTIME/./} < end)); do :; done; cat",
	} {
		script := "exec bash -c 'exec > >(" + filter + ") 2>&1; echo one; echo two'"
		s, stdout, _ := start(t, r, shell(script))
		if res := s.Wait(); stdout.String() != "one\ntwo\n" || res.failed() || res.Message != "" {
			t.Errorf("%s, as a task: %q, %+v", name, stdout.String(), res)
		}
		if res, out := execScript(t.Context(), t, idle, false, script); out != "one\ntwo\n" || res.failed() || res.Message != "" {
			t.Errorf("%s, as a command: %q, %+v", name, out, res)
		}
	}
}

func TestCommandWaitsForASlowFilter(t *testing.T) {
	inParallel(t)
	idle := idleSandbox(t, testRuntime(t, 0), Limits{})
	// The first pipeline is a background job, and the second has no part in the output.
	const script = `exec bash -c 'sleep 100 | cat & echo | sleep 100 >/dev/null 2>&1 & exec > >(sleep 3; cat); echo whole'`
	if res, out := execScript(t.Context(), t, idle, false, script); out != "whole\n" || res.failed() || res.Message != "" {
		t.Errorf("%q, %+v", out, res)
	}
}

func TestBusyBackgroundProcessDoesNotHoldItsCommand(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	const script = "while echo x; do sleep 0.02; done & echo $! >/tmp/pid"
	task, _, _ := start(t, r, shell(script))
	idle := idleSandbox(t, r, Limits{})
	if res, _ := execScript(t.Context(), t, idle, false, script); res.failed() || res.Message != lateoutput.Discarded {
		t.Errorf("the command: %+v", res)
	}
	if res, out := execScript(t.Context(), t, idle, false, "kill $(cat /tmp/pid)"); res.failed() {
		t.Errorf("its background process has ended: %s", out)
	}
	if res := task.Wait(); res.failed() || !strings.Contains(res.Message, lateoutput.Killed) {
		t.Errorf("the task: %+v", res)
	}
}

func TestFilterIntoAFileFinishesBeforeTheKill(t *testing.T) {
	inParallel(t)
	idle := idleSandbox(t, testRuntime(t, 0), Limits{})
	const script = "exec >/dev/null 2>&1; sleep 100 <&0 | cat & echo whole > >(sleep 0.4; cat >/tmp/result)"
	p, err := idle.Exec(t.Context(), Command{Command: []string{"bash", "-c", script}, NoStdin: true, KillRemaining: true})
	if err != nil {
		t.Fatal(err)
	}
	if res := p.Wait(io.Discard, io.Discard); res.failed() || res.Message != "" {
		t.Errorf("the idle pipeline was taken for a filter: %+v", res)
	}
	if _, out := execScript(t.Context(), t, idle, false, "cat /tmp/result"); out != "whole\n" {
		t.Errorf("the file has %q", out)
	}
}

func TestOnlyFiltersOutliveTheCommand(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	idle := idleSandbox(t, r, Limits{})
	const ready = "until [ -s /tmp/answer ]; do sleep 0.01; done"
	const helper = " TERM; sleep 100 & echo >/tmp/answer; wait) & " + ready + "; kill $!"
	for name, c := range map[string]struct{ script, stdout, failure, named string }{
		"a filter":              {script: "exec > >(sleep 0.4; sort | cat); echo one", stdout: "one\n"},
		"a filter on a FIFO":    {script: "mkfifo /tmp/fifo; (exec 3</tmp/fifo; sleep 0.4; cat <&3) & echo one >/tmp/fifo", stdout: "one\n"},
		"a filter and a server": {script: "exec > >(sort); (echo >/tmp/answer; exec sleep 100) & " + ready + "; echo one", stdout: "one\n", named: "were killed"},
		"a late writer":         {script: "(echo >/tmp/answer; while kill -0 $$; do sleep 0.15; done; sleep 0.15; echo late) 2>/dev/null & " + ready},
		"a background pipeline": {script: "(echo partial; sleep 100) | (read x; echo >/tmp/answer; cat; echo late) & " + ready},
		"a helper that stops":   {script: "(trap 'sleep 0.05; echo last'" + helper, stdout: "last\n"},
		"a helper that is busy": {script: "(trap 'for ((i=0; i<50000; i++)); do :; done; echo last'" + helper, stdout: "last\n"},
		"a helper that is slow": {script: "(trap 'sleep 100; echo last'" + helper},
		"a monitor":             {script: "(while echo >/tmp/answer; do sleep 0.2; done) & " + ready},
		"a job on a pipe":       {script: "echo | (sleep 1; true) & sleep 0.2"},
		"a sleep on a pipe":     {script: "echo | (exec 3<&0; sleep 100 <&3 &)"},
		"work that starts last": {script: "(while :; do :; done) &", failure: `"bash" was killed after the command exited, while it was computing`},
		"short commands":        {script: "(while :; do /bin/true; done) & sleep 0.2", failure: "was computing"},
		"a writer of an output": {script: "(echo; sleep 100; echo) >/tmp/answer & " + ready, failure: `had the output "/tmp/answer" open`},
	} {
		command := []string{"bash", "-c", "rm -f /tmp/answer; " + c.script}
		var exits atomic.Int32
		ending := Ending{OnlyFilters: true, FailIfBusy: true, Outputs: []string{"/tmp/answer"}, Exited: func() { exits.Add(1) }}
		check := func(as string, res Result, stdout string) {
			fails := c.failure != ""
			explained := strings.Contains(res.Message, c.failure) && strings.Contains(res.Message, "was killed") == fails
			explained = explained && strings.Contains(res.Message, c.named)
			if stdout != c.stdout || res.failed() != fails || !explained || exits.Swap(0) != 1 {
				t.Errorf("%s, as a %s: %q, %+v", name, as, stdout, res)
			}
		}

		spec := shell("")
		spec.Command = command
		spec.Ending = ending
		s, stdout, _ := start(t, r, spec)
		res := s.Wait()
		check("task", res, stdout.String())

		p, err := idle.Exec(t.Context(), Command{Command: command, Env: spec.Env, NoStdin: true, KillRemaining: true, Ending: ending})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		res = p.Wait(&out, io.Discard)
		check("task of a batch", res, out.String())
	}
}

func TestFilterFinishesAfterAwaitedProcessesAreKilled(t *testing.T) {
	inParallel(t)
	r := testRuntime(t, 0)
	for name, script := range map[string]string{
		"an idle one": "exec > >(sort); (while sleep 100; do :; done) & seq 3",
		"a busy one":  "exec > >(sort); (while sleep 0.05; do echo >&2; done) & seq 3",
	} {
		s, stdout, _ := start(t, r, shell("exec bash -c '"+script+"'"))
		if res := s.Wait(); stdout.String() != "1\n2\n3\n" || res.failed() || strings.Contains(res.Message, "killed") != (name == "a busy one") {
			t.Errorf("%s: %q, %+v", name, stdout.String(), res)
		}
	}
}

func TestStopEndsTheWaitForAFilter(t *testing.T) {
	inParallel(t)
	spec := shell("exec bash -c 'exec > >(sleep 600; cat); echo one'")
	spec.Ending.OnlyFilters = true
	s, _, _ := start(t, testRuntime(t, 0), spec)
	eventually(t, "the command has exited", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.awaitsLate
	})
	s.Stop(EndCancelled, time.Millisecond)
	if res := s.Wait(); res.Reason != EndCancelled || res.Usage.Wall > 30*time.Second {
		t.Errorf("%+v", res)
	}
}
