package holdfast_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// scripts returns a directory with shell scripts of these names and bodies.
func scripts(t *testing.T, bodies map[string]string) string {
	dir := t.TempDir()
	for program, body := range bodies {
		if err := os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/sh\n"+body+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestGoTestWrapper(t *testing.T) {
	for name, c := range map[string]struct{ uid, sudo, lastLine string }{
		"root":         {"0", "exit 1", "test ./pkg"},
		"sudo allowed": {"1000", `shift 3; exec "$@"`, "test -exec "},
		"sudo refused": {"1000", "exit 1", "SKIPPED: all tests that need root"},
	} {
		dir := scripts(t, map[string]string{"id": "echo " + c.uid, "sudo": c.sudo, "go": `echo "$@"; exit 3`})
		cmd := exec.Command(".ci/gotest", "./pkg")
		cmd.Env = []string{"PATH=" + dir + ":/usr/bin:/bin"}
		out, err := cmd.CombinedOutput()
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		if cmd.ProcessState.ExitCode() != 3 || !strings.HasPrefix(lines[len(lines)-1], c.lastLine) {
			t.Errorf("%s: want go's exit code and a last line %q, got %v:\n%s", name, c.lastLine, err, out)
		}
	}
}

func TestSudoFindsRootsPrograms(t *testing.T) {
	dir := scripts(t, map[string]string{"id": "echo 1000", "sudo": `shift 3; exec "$@"`})
	cmd := exec.Command(".ci/asroot", "printenv", "PATH")
	cmd.Env = []string{"PATH=" + dir + ":/usr/bin:/bin"}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), dir) || !strings.Contains(string(out), ":/usr/sbin") {
		t.Errorf("want the user's PATH and then root's, got %v: %s", err, out)
	}
}
