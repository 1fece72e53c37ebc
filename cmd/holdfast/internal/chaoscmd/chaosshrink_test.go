package chaoscmd

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/check"
	"holdfast/chaos/history"
	"holdfast/chaos/report"
	"holdfast/chaos/scenarios"
	"holdfast/cmd/holdfast/internal/cli"
)

func shrinkOf(t *testing.T, args ...string) (code int, out, say string) {
	t.Helper()
	var o, e bytes.Buffer
	a := &cli.App{Out: &o, Err: &e, Env: func(string) (string, bool) { return "", false }}
	code = commands.Run(t.Context(), a, append([]string{"chaos", "shrink"}, args...))
	return code, o.String(), e.String()
}

func TestShrinkRefuses(t *testing.T) {
	held := keptRun(t, false)
	scn, err := scenarios.Get("leader-kill")
	if err != nil {
		t.Fatal(err)
	}
	text, err := scn.Text()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(held, history.ScenarioFile), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, say := shrinkOf(t, held); code != 3 || !strings.Contains(say, "holdfast chaos check "+held) {
		t.Errorf("a run that nobody judged: status %d, %s", code, say)
	}
	a := &cli.App{Out: &bytes.Buffer{}, Err: &bytes.Buffer{}, Env: func(string) (string, bool) { return "", false }}
	if code := commands.Run(t.Context(), a, []string{"chaos", "check", held}); code != 0 {
		t.Fatalf("check ended with %d", code)
	}
	for _, test := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{held}, 3, "broke nothing"},
		{[]string{"leader-kill"}, 3, "--seed"},
		{[]string{"no-such"}, 3, "no-such"},
		{nil, 2, "--seed"},
		{[]string{"--sim"}, 2, "--seed"},
		{[]string{"--tries", "0", "leader-kill"}, 2, "--tries"},
	} {
		if code, _, say := shrinkOf(t, test.args...); code != test.code || !strings.Contains(say, test.says) {
			t.Errorf("%v: status %d, %s", test.args, code, say)
		}
	}
}

// A kept run is shrunk for what it broke, by the steps that its seed drew.
func TestFindSuspect(t *testing.T) {
	dir := keptRun(t, true)
	scn, err := scenarios.Get("soak")
	if err != nil {
		t.Fatal(err)
	}
	text, err := scn.Text()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, history.ScenarioFile), text, 0o600); err != nil {
		t.Fatal(err)
	}
	a := &cli.App{Out: &bytes.Buffer{}, Err: &bytes.Buffer{}, Env: func(string) (string, bool) { return "", false }}
	if code := commands.Run(t.Context(), a, []string{"chaos", "check", dir}); code != 1 {
		t.Fatalf("check ended with %d", code)
	}
	s, err := findSuspect(dir, 0)
	if err != nil || s.seed != 3 || len(s.steps) != len(scn.Plan(3)) || !slices.Contains(s.broken, "acknowledged-never-lost") {
		t.Errorf("seed %d, %d steps, broken %v, %v", s.seed, len(s.steps), s.broken, err)
	}
	one := s.with(s.steps[:1])
	if len(one.Plan(99)) != 1 || one.Seed != 3 {
		t.Errorf("with one step the plan is %v", one.Plan(99))
	}
	smaller := filepath.Join(t.TempDir(), "smaller.yaml")
	if err := os.WriteFile(smaller, []byte("name: as-small-as-it-gets\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := addToReport(t.Context(), a, dir, smaller); err != nil {
		t.Fatal(err)
	}
	if page, err := os.ReadFile(filepath.Join(dir, report.HTMLFile)); err != nil || !strings.Contains(string(page), "as-small-as-it-gets") {
		t.Errorf("the run's report does not show the smallest schedule: %v", err)
	}
	if got := brokenChecks(check.CodeSafety, nil); len(got) != 1 {
		t.Errorf("what only a fault saw is %v", got)
	}
}
