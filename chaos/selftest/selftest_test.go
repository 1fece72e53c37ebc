package selftest

import (
	"bytes"
	"context"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/sim"
)

var (
	all   = flag.Bool("selftest.all", false, "run every mutant, as holdfast chaos selftest does")
	only  = flag.String("selftest.only", "", "run these mutants, separated by commas")
	seeds = flag.Int("selftest.seeds", 10, "seeds for each mutant")
	table = flag.String("selftest.table", "", "write the table here")
)

const module = "../.."

// Every mutant still has its place in the source, so that selftest cannot rot
// between two runs of it.
func TestMutantsHaveTheirPlace(t *testing.T) {
	var names []string
	for _, m := range Mutants() {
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

// One mutant is built and found; with the flags, all of them.
func TestSelftest(t *testing.T) {
	o := Options{Module: module, Only: []string{"request-ids-forgotten"}, Seeds: 3, Out: &bytes.Buffer{}}
	if *all || *only != "" {
		o.Only, o.Seeds, o.Out = nil, *seeds, os.Stderr
		if *only != "" {
			o.Only = strings.Split(*only, ",")
		}
	}
	findings, err := Run(context.Background(), o)
	if err != nil {
		t.Error(err)
	}
	if *table != "" {
		if err := os.WriteFile(*table, []byte(Table(findings)), 0o600); err != nil {
			t.Error(err)
		}
	}
}

const twice = `
name: twice
about: Clients send every write twice.
workload: {for: 6s, rate: 30}
schedule: [{at: 1s, fault: client-twice, for: 4s}]
steady: {after: 1s}
`

// A safeguard that is missing is found through a scenario's file.
func TestScenarioFindsMutant(t *testing.T) {
	play := func(m Mutant) string {
		b, err := build(t.Context(), module, m)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		var out bytes.Buffer
		r, err := b.Run(t.Context(), sim.Options{Module: module, Seed: 1, Scenario: []byte(twice), Out: &out})
		if err != nil {
			t.Fatalf("%v\n%s", err, &out)
		}
		return strings.Join(r.Problems, "\n")
	}
	if found := play(Mutant{Name: "none"}); found != "" {
		t.Errorf("the product as it is: %s", found)
	}
	i := slices.IndexFunc(Mutants(), func(m Mutant) bool { return m.Name == "request-ids-forgotten" })
	if found := play(Mutants()[i]); !strings.Contains(found, "took effect twice") {
		t.Errorf("without the memory of requests: %q", found)
	}
}

// A name that is mistyped does not pass for found beside one that is right.
func TestUnknownMutant(t *testing.T) {
	findings, err := Run(t.Context(), Options{Module: module, Only: []string{"map-order", "no-fsink"}, Out: &bytes.Buffer{}})
	if len(findings) > 0 || err == nil || !strings.Contains(err.Error(), `"no-fsink"; there are: no-fsync, `) {
		t.Errorf("%v, %v", findings, err)
	}
}
