package compat

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"holdfast/chaos/suite"
)

// baseline runs .ci/baseline, which builds a release unless it is cached.
func baseline(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "../../.ci/baseline", args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.TrimSpace(string(out))
}

// releasedBinary relies on release 0.N.0 having feature level N.
func releasedBinary(t *testing.T, release string) string {
	t.Helper()
	return baseline(t, "binary", strings.TrimSuffix(strings.TrimPrefix(release, "0."), ".0"))
}

// alteredScripts names the released scripts that are missing or different now.
func alteredScripts(released, current fs.FS) (names []string) {
	all, _ := fs.Glob(released, "*.txtar") // the pattern is valid
	for _, name := range all {
		before, errBefore := fs.ReadFile(released, name)
		now, errNow := fs.ReadFile(current, name)
		if errBefore != nil || errNow != nil || !bytes.Equal(before, now) {
			names = append(names, name)
		}
	}
	return names
}

func TestReleasedScriptsAreUnchanged(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	released := filepath.Join(baseline(t, "source"), "chaos/compat/testdata")
	for _, name := range alteredScripts(os.DirFS(released), os.DirFS("testdata")) {
		t.Errorf("%s has been released, so it must stay as it is: add another script", name)
	}
}

func TestAlteredScriptIsFound(t *testing.T) {
	one, two := &fstest.MapFile{Data: []byte("1")}, &fstest.MapFile{Data: []byte("2")}
	released := fstest.MapFS{"changed.txtar": one, "kept.txtar": one, "removed.txtar": one}
	current := fstest.MapFS{"added.txtar": one, "changed.txtar": two, "kept.txtar": one}
	if got := alteredScripts(released, current); !slices.Equal(got, []string{"changed.txtar", "removed.txtar"}) {
		t.Errorf("altered: %q", got)
	}
}
