package main

import (
	"bufio"
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/client/clienttest"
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
	a := &app{err: w}
	stop := a.tellWhyItWaits(t.Context(), cl, task.ID)
	line, err := bufio.NewReader(screen).ReadString('\n')
	if want := "holdfast: task t1 waits: 0 of 3 nodes fit\n"; line != want || err != nil {
		t.Errorf("%q, %v, want %q", line, err, want)
	}
	stop()
	// One that is over before anybody wonders is not asked about.
	a.tellWhyItWaits(t.Context(), cl, "t404")()
}

// Every code that a command can end with is its own, and none of ours hides it.
func TestCodesOfCommandsPass(t *testing.T) {
	for code := 1; code < 256; code++ {
		if got := exitCode(t.Context(), notTheCommands(silently(code))); got != code {
			t.Errorf("%d became %d", code, got)
		}
	}
	if got := exitCode(t.Context(), notTheCommands(&exitError{exitRefused, errors.New("no token")})); got != exitSelf {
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

// What the cluster refuses is told by the flag that said it.
func TestRefusalsNameTheFlags(t *testing.T) {
	for place, want := range map[string]string{
		"body.resources.memory_bytes": "--memory", "body.mounts[1].target": "--mount", "body.scratch.target": "--scratch", "body.command": "body.command",
		"header." + client.UserHeader: "--user",
	} {
		err := byFlags(&client.CallError{Op: "submit", Err: &client.Problem{Title: "Invalid", Detail: client.SeeErrors,
			Errors: []client.ProblemField{{Location: place, Message: "no"}}}})
		if want = "submit: Invalid: " + want + ": no"; err.Error() != want {
			t.Errorf("%s: %q, want %q", place, err, want)
		}
	}
	twice := byFlags(&client.Problem{Title: "Invalid", Detail: client.SeeErrors,
		Errors: []client.ProblemField{{Location: "body.mounts[0].source", Message: "no"}, {Location: "body.mounts[0].target", Message: "no"}}})
	if want := "Invalid: --mount: no"; twice.Error() != want {
		t.Errorf("%q, want %q", twice, want)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(specFlags).add(flags)
	fields := map[string]bool{}
	keysOf(reflect.TypeFor[client.TaskSpec](), "json", "", fields, true)
	for field, flag := range specPlaces {
		if !fields[field] || flags.Lookup(flag) == nil {
			t.Errorf("%s is set by --%s: one of them does not exist", field, flag)
		}
	}
}
