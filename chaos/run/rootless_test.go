//go:build chaos

package run

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"holdfast/chaos/check"
)

const nobody = 65534

const modest = `
name: modest
about: What a user can do.
workload: {for: 8s, rate: 40}
schedule:
  - {at: 1s, fault: kill, on: leader, for: 1s}
  - {at: 3s, fault: isolate, on: follower, for: 2s}
  - {at: 4s, fault: oom, on: any}
steady: {after: 3s, within: 5m, min_rate: 1, max_error: 1} # a busy machine is late
bounds: {no_writes: 20s, min_bites: 2}
`

// A user who is not root breaks a cluster of real processes, too, and hears what
// was not exercised.
func TestWithoutRoot(t *testing.T) {
	needCluster(t)
	dir := folder(t)
	binary, file := filepath.Join(dir, "holdfast"), filepath.Join(dir, "modest.yaml")
	copyFile(t, program, binary)
	if err := os.WriteFile(file, []byte(modest), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	holdfast := func(args ...string) ([]byte, int) {
		cmd := exec.CommandContext(t.Context(), binary, append([]string{"chaos"}, args...)...)
		cmd.Dir = dir
		cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HOLDFAST_") }), "TMPDIR="+dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		cmd.Stderr = t.Output()
		out, _ := cmd.Output() // its status says it
		return out, cmd.ProcessState.ExitCode()
	}

	out, status := holdfast("run", file, "--seed", "3", "--after", "2s", "--out", filepath.Join(dir, "run"), "--json")
	var res Result
	if err := json.Unmarshal(out, &res); err != nil {
		t.Fatalf("status %d: %v: %s", status, err, out)
	}
	if res.Bit != 2 || !slices.Equal(res.NotExercised, []string{"oom"}) || res.Acked < 20 {
		t.Errorf("%+v", res)
	}
	if want := "holdfast chaos run " + file + " --after 2s --seed 3"; res.Run.Command != want {
		t.Errorf("to repeat it: %q, want %q", res.Run.Command, want)
	}
	for _, v := range res.Judgement.Verdicts {
		if v.Outcome == check.Violated && v.Kind != check.Recovery {
			t.Errorf("%s: %+v", v.Check, v.Violations)
		}
	}
	if out, status := holdfast("run", "power-one"); status != check.CodeInconclusive {
		t.Errorf("a scenario of which nothing can be done ends with %d: %s", status, out)
	}
	var report []Ability
	out, _ = holdfast("doctor", "--json")
	if err := json.Unmarshal(out, &report); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, a := range report {
		can := slices.Contains(a.Faults, "kill") || slices.Contains(a.Faults, "isolate")
		if can != (a.Problem == "") {
			t.Errorf("the doctor says of %v: %q", a.Faults, a.Problem)
		}
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(out, in); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
}
