//go:build chaos && linux

package chaoscmd

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/selftest"
)

// overlay has what is built from source from now on be a mutant of the product.
func overlay(t *testing.T, name string) {
	t.Helper()
	module, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(selftest.Mutants(), func(m selftest.Mutant) bool { return m.Name == name })
	m := selftest.Mutants()[i]
	src, err := m.Patch(module)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	patched := filepath.Join(dir, "patched.go")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {filepath.Join(module, m.File): patched}})
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string][]byte{patched: src, filepath.Join(dir, "overlay.json"): list} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("GOFLAGS", "-overlay="+filepath.Join(dir, "overlay.json"))
}

// A seed of a broken product gets smaller: of the kinds of faults that it draws
// few are needed for what is broken.
func TestShrinkASeed(t *testing.T) {
	overlay(t, "no-self-fencing")
	// The seed does not fix the order of goroutines, so a run can miss the defect. --tries is the command's remedy.
	code, out, say := shrinkOf(t, "--sim", "--seed", "2", "--span", "25s", "--tries", "6", "--json")
	var r shrunk
	err := json.Unmarshal([]byte(out), &r)
	if code != 0 || err != nil {
		t.Fatalf("status %d, %v\n%s%s", code, err, out, say)
	}
	t.Logf("%d of %d kinds are left, and failed in %d of %d runs", r.After, r.Before, r.Failed, r.Tried)
	if r.After == 0 || r.After > r.Before/2 || r.Failed == 0 {
		t.Errorf("want a failure with at most half of the kinds:\n%s", say)
	}
	if len(r.Left) != r.After || strings.Count(r.Command, "--without") != r.Before-r.After {
		t.Errorf("the list or the command contradicts the counts: %s", out)
	}
}
