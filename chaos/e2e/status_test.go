//go:build chaos

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/chaos/check"
	"holdfast/chaos/history"
	"holdfast/chaos/selftest"
)

const deadFollower = `name: dead-follower
about: A follower is dead for longer than the status may take to name it.
workload: {for: 8s, rate: 20, tasks: {cheap: 1}}
schedule: [{at: 1s, fault: kill, on: follower, for: 7s}]
steady: {after: 2s, max_error: 0.2, max_pause: 3s}
bounds: {named: 6s}
`

func TestStatusCheckCatchesABlindStatus(t *testing.T) {
	mutant, err := selftest.BlindStatus.BuildProgram(t.Context(), "../..", scratch(t))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "scenario.yaml")
	if err := os.WriteFile(file, []byte(deadFollower), 0o600); err != nil {
		t.Fatal(err)
	}
	for binary, want := range map[string]check.Outcome{program: check.Held, mutant: check.Violated} {
		parent := scratch(t)
		if err := os.Chmod(parent, 0o755); err != nil { // tasks walk to the ledger
			t.Fatal(err)
		}
		dir := filepath.Join(parent, "run")
		output, runErr := exec.CommandContext(t.Context(), binary, "chaos", "run", file, "--quiet", "--out", dir).CombinedOutput()
		run, err := history.LoadRun(dir)
		if err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		j, err := check.Judge(run, history.Read(dir, run, nil), check.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if v := j.Verdict("status-names-faults"); v.Outcome != want || want == check.Violated && runErr == nil {
			t.Errorf("want %s, got %+v and %v\n%s", want, v, runErr, output)
		}
	}
}
