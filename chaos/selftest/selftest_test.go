package selftest

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

const module = "../.."

// Every mutant still has its place in the source, so that selftest cannot rot
// between two runs of it.
func TestMutantsHaveTheirPlace(t *testing.T) {
	var names []string
	for _, m := range append(Mutants(), NoFreeze, BlindStatus) {
		if _, err := m.Patch(module); err != nil {
			t.Error(err)
		}
		if slices.Contains(names, m.Name) {
			t.Errorf("two mutants are called %s", m.Name)
		}
		names = append(names, m.Name)
	}
	if len(names) < 15 {
		t.Errorf("%d mutants, want 15 at least", len(names))
	}
	gone := Mutant{Name: "gone", File: "fsm/doc.go", Old: "no such text"}
	if _, err := gone.Patch(module); err == nil || !strings.Contains(err.Error(), "0 times") {
		t.Errorf("a mutant without a place got %v", err)
	}
}

// A name that is mistyped does not pass for found beside one that is right.
func TestUnknownMutant(t *testing.T) {
	findings, err := Run(t.Context(), Options{Module: module, Only: []string{"map-order", "no-fsink"}, Out: &bytes.Buffer{}})
	if len(findings) > 0 || err == nil || !strings.Contains(err.Error(), `"no-fsink"; there are: no-fsync, `) {
		t.Errorf("%v, %v", findings, err)
	}
}
