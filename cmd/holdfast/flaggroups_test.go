package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"holdfast/cmd/holdfast/internal/cli"
)

func TestRunHelpGroupsItsFlags(t *testing.T) {
	t.Setenv("COLUMNS", "500") // a line for each flag
	run, _, err := commands.Root(&cli.App{Env: func(string) (string, bool) { return "", false }}).Find([]string{"run"})
	if err != nil {
		t.Fatal(err)
	}
	help := run.UsageString()
	run.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if n := strings.Count(help, " --"+f.Name+" "); n == 0 && !f.Hidden {
			t.Errorf("the help lacks --%s", f.Name)
		}
	})
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	if ungrouped, _, _ := strings.Cut(flags, "\n\n"); strings.Count(ungrouped, "\n") > 6 {
		t.Errorf("add new flags to flagGroups; these are in no group:\n%s", ungrouped)
	}
}
