package stepd

import (
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strings"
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

func TestGrantFollowsTheMessagesAboutTheWait(t *testing.T) {
	const places, variables = "[]", "A=1\n\n2\x00B="
	grant := fmt.Sprintf("\n7 %d\n%s\x00%s", len(places)+1+len(variables), places, variables)
	for _, messages := range []string{"", "it waits\nit starts\n"} {
		var printed strings.Builder
		l, err := awaitGrant(strings.NewReader(messages+grant), &printed)
		if err != nil || l.Step != 7 || !maps.Equal(l.Caller, environ{"A": "1\n\n2", "B": ""}) || printed.String() != messages {
			t.Errorf("got %+v and %v, and printed %q", l, err, printed.String())
		}
	}
}

func TestOnlyTheAttachedProcessHasTheJobsArguments(t *testing.T) {
	for name, c := range map[string]struct {
		arguments []string
		attached  int
		want      bool
	}{
		"the job's own srun":    {[]string{Srun, "--", "true"}, 7, true},
		"another srun":          {[]string{Srun, "--", "true"}, 8, false},
		"a command of 0.13.0":   {[]string{"true"}, 7, false},
		"the holder for salloc": {nil, 7, false},
	} {
		s := &supervisor{Payload: &Payload{Arguments: c.arguments}, session: attached, sessionPID: c.attached}
		if got := s.isSessionStep(7); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
