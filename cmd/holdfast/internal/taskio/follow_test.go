package taskio

import (
	"bufio"
	"errors"
	"io"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/clienttest"
)

// Who runs a task that fits nowhere must not look at an empty screen for ever.
func TestRunSaysWhyATaskWaits(t *testing.T) {
	s, err := clienttest.Start(1)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	cl, err := client.New(client.Config{Addrs: s.Addrs(), Token: clienttest.AdminToken, CAPin: s.CA.Pin()})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	task, err := cl.Submit(t.Context(), client.TaskSpec{Command: []string{"queue"}})
	if err != nil {
		t.Fatal(err)
	}
	screen, w := io.Pipe()
	a := &cli.App{Err: w}
	stop := tellWhyItWaits(t.Context(), a, cl, task.ID)
	line, err := bufio.NewReader(screen).ReadString('\n')
	if want := "holdfast: task t1 waits: 0 of 3 nodes fit\n"; line != want || err != nil {
		t.Errorf("%q, %v, want %q", line, err, want)
	}
	stop()
	// One that is over before anybody wonders is not asked about.
	tellWhyItWaits(t.Context(), a, cl, "t404")()
}

// Every code that a command can end with is its own, and none of ours hides it.
func TestCodesOfCommandsPass(t *testing.T) {
	for code := 1; code < 256; code++ {
		if got := cli.ExitCode(t.Context(), cli.NotTheCommands(cli.Silently(code))); got != code {
			t.Errorf("%d became %d", code, got)
		}
	}
	if got := cli.ExitCode(t.Context(), cli.NotTheCommands(cli.Exit(cli.ExitRefused, errors.New("no token")))); got != cli.ExitSelf {
		t.Errorf("a refusal of ours ends with %d", got)
	}
}

func TestEndOfAttempt(t *testing.T) {
	failed := &client.TaskResult{Reason: "exit", ExitCode: new(3)}
	retried := &client.TaskSpec{Retry: client.Retry{Limit: 1}}
	for _, c := range []struct {
		task client.Task
		want string
	}{
		{client.Task{Attempt: 1, Result: failed, Spec: retried}, "has ended: exit code 3"},
		{client.Task{Attempt: 1, Result: &client.TaskResult{Reason: "lost"}, Spec: retried}, "was lost with its node"},
		{client.Task{Attempt: 2, Failures: 1, Spec: retried}, "has ended"},
		{client.Task{Attempt: 2, Lost: 1, Spec: retried}, "was lost with its node"},
		{client.Task{Attempt: 2, Result: failed, Spec: &client.TaskSpec{}}, "was lost with its node"},
	} {
		if got := endOfAttempt(&c.task, 1); got != c.want {
			t.Errorf("%+v: %q, want %q", c.task, got, c.want)
		}
	}
}
