package main

import (
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
)

func TestPartialTreeHasTheWholeCommand(t *testing.T) {
	a := &cli.App{Env: func(string) (string, bool) { return "", false }}
	all := commands.Root(a).Commands()
	for _, want := range all {
		got, _, err := commands.Root(a, want.Name()).Find([]string{want.Name()})
		if err != nil || got.UsageString() != want.UsageString() {
			t.Errorf("%s differs when it is built alone: %v", want.Name(), err)
		}
	}
	if n := len(commands.Root(a, "run", "--", "true").Commands()); n >= len(all) {
		t.Errorf("run built all %d commands", n)
	}
	for _, first := range []string{"help", "--json", "rnu", "__complete"} {
		if n := len(commands.Root(a, first, "run").Commands()); n != len(all) {
			t.Errorf("%s sees %d of %d commands", first, n, len(all))
		}
	}
}
