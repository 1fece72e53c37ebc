package supervisor

import (
	"io"
	"os"
	"os/exec"
	"testing"
)

func TestFilterOutlivesItsStepUntilTheDelay(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	step := 1<<30 + os.Getpid() // no other process has its mark
	filter := exec.CommandContext(t.Context(), "cat")
	filter.Env = []string{stepMark(step) + "=1"}
	input, err := filter.StdinPipe()
	must(err)
	output, err := filter.StdoutPipe()
	must(err)
	must(filter.Start())
	passByte := func() error {
		if _, err := io.WriteString(input, "x"); err != nil {
			return err
		}
		_, err := output.Read(make([]byte, 1))
		return err
	}
	must(passByte())

	s := &supervisor{log: os.Stderr, events: make(chan func(), 1)}
	s.endStep(&turn{number: step})
	must(passByte())

	delayed := <-s.events
	delayed()
	must(input.Close())
	if err := filter.Wait(); err == nil {
		t.Error("the filter was not killed")
	}
}
