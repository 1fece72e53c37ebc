package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startScript returns once the script has written a line to the file $ready, which it also returns.
func startScript(ctx context.Context, t *testing.T, s *Sandbox, c Command, script string) (p *Process, line string) {
	t.Helper()
	ready := "/tmp/" + newID()
	c.Command, c.Env = shell(script).Command, []string{"PATH=/usr/bin:/bin", "ready=" + ready}
	p, err := s.Exec(ctx, c)
	mustDo(t, err)
	eventually(t, "the script is ready", func() bool {
		text, _ := s.ReadFile(t.Context(), ready, 100)
		var whole bool
		line, whole = strings.CutSuffix(string(text), "\n")
		return whole
	})
	return p, line
}

func awaitCommand(p *Process) (Result, string) {
	var stdout, stderr bytes.Buffer
	res := p.Wait(&stdout, &stderr)
	return res, strings.ReplaceAll(stdout.String(), "\r", "")
}

func TestWhatEachWayToEndACommandSpares(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{CPUMillis: 2000})
	const child = `sh -c 'echo $$ >$ready; exec sleep 1000' >/dev/null 2>&1 & wait`
	cancel := func(_ *Process, cancel func()) { cancel() }
	kill := func(p *Process, _ func()) { p.Signal(unix.SIGKILL) }
	killCommand := func(p *Process, _ func()) { p.KillCommand() }
	for name, c := range map[string]struct {
		command Command
		script  string
		end     func(p *Process, cancel func())
		signal  string
		spared  bool
	}{
		"cancel, a daemon":           {Command{}, "setsid " + child, cancel, "SIGTERM", true},
		"cancel, a stopped command":  {Command{}, `sh -c 'kill -STOP $PPID; echo $$ >$ready; exec sleep 1000' & wait`, cancel, "SIGTERM", false},
		"cancel, a terminal's shell": {Command{Terminal: true}, "trap '' TERM; " + child, cancel, "SIGHUP", false},
		"Terminate, a daemon":        {Command{}, "setsid " + child, func(p *Process, _ func()) { p.Terminate() }, "SIGTERM", false},
		"Signal, a child":            {Command{}, child, kill, "SIGKILL", false},
		"Signal, a daemon":           {Command{}, "setsid " + child, kill, "SIGKILL", true},
		"KillCommand, a child":       {Command{}, child, killCommand, "SIGKILL", true},
		"KillRemaining, a daemon":    {Command{KillRemaining: true}, "setsid " + child, killCommand, "SIGKILL", false},
		"HangUp, a terminal's shell": {Command{Terminal: true}, child, func(p *Process, _ func()) { p.HangUp() }, "SIGHUP", false},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		p, pid := startScript(ctx, t, s, c.command, c.script)
		c.end(p, cancel)
		if res, _ := awaitCommand(p); res.Signal != c.signal {
			t.Errorf("%s: %+v, want %s", name, res, c.signal)
		}
		cancel()
		lives := func() bool {
			res, _ := execScript(t.Context(), t, s, false, fmt.Sprintf("grep -q '^State:.[RSD]' /proc/%s/status", pid))
			return res.ExitCode == 0
		}
		if !c.spared {
			eventually(t, name+": it has ended", func() bool { return !lives() })
		} else if !lives() {
			t.Errorf("%s: it was killed", name)
		}
	}
}

func TestCommandsStreams(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{CPUMillis: 2000})
	echoOff := []byte{53, 0, 0, 0, 0}
	send := func(p *Process) {
		_, err := p.Write([]byte("input"))
		mustDo(t, err)
		p.CloseStdin()
	}
	for name, c := range map[string]struct {
		command      Command
		script, want string
		act          func(*Process)
	}{
		"a pipe":              {Command{}, "cat", "input", send},
		"no input":            {Command{NoStdin: true}, "cat; echo end", "end\n", func(*Process) {}},
		"a partial line":      {Command{Terminal: true, TerminalModes: echoOff}, "cat", "input", send},
		"a resized terminal":  {Command{Terminal: true, TerminalModes: echoOff}, "cat; stty size", "input7 9\n", func(p *Process) { p.Resize(7, 9); send(p) }},
		"a terminal's output": {Command{Terminal: true, TerminalModes: echoOff}, "cat", "input", func(p *Process) { p.CloseStdout(); send(p) }},
		"a closed output":     {Command{}, "trap '' PIPE; ! cat", "", func(p *Process) { p.CloseStdout(); send(p) }},
		"outputs are awaited": {Command{AwaitOutputs: true}, "exec 3<&0; (cat <&3; echo late) &", "late\n", func(*Process) {}},
	} {
		p, _ := startScript(t.Context(), t, s, c.command, "echo >$ready; "+c.script)
		c.act(p)
		if res, got := awaitCommand(p); got != c.want || res.ExitCode != 0 {
			t.Errorf("%s: got %q and %+v, want %q", name, got, res, c.want)
		}
	}
}

func TestCommandThatCannotStart(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	for want, c := range map[string]Command{"command not found": {Command: []string{"none"}}, "working directory": {Command: []string{"true"}, WorkDir: "/none"}} {
		p, err := s.Exec(t.Context(), c)
		mustDo(t, err)
		res, _ := awaitCommand(p)
		wantResult(t, want, res, Result{Reason: EndStartFailed, ExitCode: -1, Message: want})
	}
	_, err := s.Exec(t.Context(), Command{Command: []string{"true"}, WorkDir: "relative"})
	wantComplaint(t, "a relative directory", err, "WorkDir")
	s.Kill(EndCancelled)
	s.Wait()
	if _, err := s.Exec(t.Context(), Command{Command: []string{"true"}}); !errors.Is(err, errEnded) {
		t.Errorf("after the sandbox's end: %v", err)
	}
}

func TestStopGoesToTheCommandThatLeadsAnIdleSandbox(t *testing.T) {
	s := idleSandbox(t, testRuntime(t, 0), Limits{})
	p, _ := startScript(t.Context(), t, s, Command{KillRemaining: true}, "trap 'echo saved; exit 7' TERM; echo >$ready; while :; do sleep 0.01; done")
	go func() {
		defer s.Stop(EndShutdown, time.Minute)
		eventually(t, "it leads", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.leader == p.PID()
		})
	}()
	if res, out := awaitCommand(p); res.ExitCode != 7 || out != "saved\n" || !s.over() {
		t.Errorf("got %q and %+v; the sandbox has ended: %t", out, res, s.over())
	}
}
