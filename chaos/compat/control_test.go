//go:build linux

package compat

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"holdfast/chaos/suite"
)

// controlTimeout ends a script that waits for a result which will not come.
const controlTimeout = 5 * time.Second

// checkCanFail refuses a script that would not notice a break.
func checkCanFail(t *testing.T, s script) {
	for _, problem := range evasionsOf(s) {
		t.Error(problem)
	}
	if passesWithoutResults(t, s) {
		t.Error("it also passes with a holdfast that does nothing: let it check an output or a file")
	}
}

// passesWithoutResults is the negative control: it runs a script with true in place of holdfast.
func passesWithoutResults(t *testing.T, s script) bool {
	_, err := runUnshared(t, s, "/bin/true", "", controlTimeout, "--pid", "--kill-child") // no loop outlives the timeout
	return err == nil
}

func scriptOf(t *testing.T, text string) script {
	s := parseScript(filepath.Join(t.TempDir(), "a.txtar"), []byte(text))
	if err := os.WriteFile(s.path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestScriptThatChecksNothingIsFound(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	needRoot(t)
	for text, checksNothing := range map[string]bool{
		"# passes: 0.11.0\n# entry: Tasks wait.\n":     true,
		"exec holdfast run -- true\n! stderr .\n":      true,
		"exec holdfast nodes\nexec echo a\nstdout a\n": true,
		"exec holdfast run -- echo a\nstdout a\n":      false,
	} {
		if got := passesWithoutResults(t, scriptOf(t, text)); got != checksNothing {
			t.Errorf("%q passes: %v", text, got)
		}
	}
}

func TestNewScriptIsNotToldItsRelease(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	needRoot(t)
	mustPass(t, scriptOf(t, "exec env\nstdout ^PATH=\n! stdout RELEASE\n"), "/bin/true", "0.11.0")
}
