package lateoutput

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
)

// shell is a script that prints an empty line before each read.
type shell struct {
	*exec.Cmd
	input  *os.File
	output io.Reader
}

func startShell(t *testing.T, script string) shell {
	stdin, input, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	s := shell{Cmd: exec.CommandContext(t.Context(), "bash", "-c", script), input: input}
	s.Stdin = stdin
	if s.output, err = s.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		_ = s.Wait() // it was killed
	})
	s.awaitLine(t)
	return s
}

func (s shell) awaitLine(t *testing.T) {
	if _, err := s.output.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

func TestAwaitedFilterMayCloseItsInput(t *testing.T) {
	filter := startShell(t, "echo; read; exec <&-; echo; exec sleep 600")
	synctest.Test(t, func(t *testing.T) {
		looks := 0
		processes := func() []int {
			looks++
			if looks == 2 {
				filter.input.Close()
				filter.awaitLine(t)
			}
			return []int{filter.Process.Pid}
		}
		new(Watcher).Wait(t.Context(), Remains{Processes: processes, ToKill: true})
	})
	if err := filter.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	err := filter.Wait()
	if filter.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the filter was not spared: %v", err)
	}
}

func TestHelperThatNeverEndsGetsBothWarnings(t *testing.T) {
	helper := startShell(t, "trap : TERM; echo; read")
	r := Remains{
		Processes: func() []int { return []int{helper.Process.Pid} },
		Stdin:     PipeName(int(helper.input.Fd())),
		ToKill:    true, OnlyFilters: true, Outputs: []string{"/work/r"},
	}
	synctest.Test(t, func(t *testing.T) {
		warning := new(Watcher).Wait(t.Context(), r)
		if !strings.Contains(warning, "killed") || !strings.Contains(warning, "ran on") {
			t.Errorf("the warning is %q", warning)
		}
	})
}
