package chaoscmd

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
)

// A shell makes of the command that repeats a run the words that shaped it.
func TestRepeatingThroughAShell(t *testing.T) {
	c, _, err := commands.Root(&cli.App{}).Find([]string{"chaos", "sim"})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.ParseFlags([]string{"--seeds", "9", "--span", "2h", "--without", "kill all", "--without", "it's $HOME"}); err != nil {
		t.Fatal(err)
	}
	line := repeating(c, []string{"./my *.yaml"}, "scenario", "span", "without")(7)
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+line).Output()
	want := []string{"holdfast", "chaos", "sim", "./my *.yaml", "--span", "2h0m0s", "--without", "kill all", "--without", "it's $HOME", "--seed", "7", ""}
	if got := strings.Split(string(out), "\n"); err != nil || !slices.Equal(got, want) {
		t.Errorf("%s is %q, %v; want %q", line, got, err, want)
	}
}
