package sim

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/check"
	"holdfast/chaos/report"
	"holdfast/chaos/scenario"
	"holdfast/chaos/scenarios"
	"holdfast/chaos/suite"
)

const module = "../.."

func TestFindModule(t *testing.T) {
	want, err := filepath.Abs(module)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := FindModule("."); err != nil || got != want {
		t.Errorf("from a folder inside: %q, %v, want %q", got, err, want)
	}
	if got, err := FindModule(os.TempDir()); !errors.Is(err, ErrNoSource) {
		t.Errorf("from elsewhere: %q, %v", got, err)
	}
}

// A run of the real thing, and what is made of it.
func TestRunOfSeeds(t *testing.T) {
	suite.Mark(t, suite.Full)
	var out bytes.Buffer
	r, err := Run(context.Background(), Options{Module: module, Seed: 3, Span: 5 * time.Second, Out: &out})
	if err != nil || r.Seeds != 1 || r.Simulated < 5*time.Second || len(r.Problems) != 0 {
		t.Errorf("%+v, %v\n%s", r, err, out.String())
	}
	if len(r.Faults) < 6 {
		t.Errorf("the seed drew %q", r.Faults)
	}
	less, err := Run(context.Background(), Options{Module: module, Seed: 3, Span: 5 * time.Second, Without: r.Faults[1:], Out: &out})
	if err != nil || !slices.Equal(less.Faults, r.Faults[:1]) {
		t.Errorf("with one kind left: %q, %v", less.Faults, err)
	}
	some, err := Run(context.Background(), Options{Module: module, From: 1, Seeds: 3, Span: time.Second, Out: &out})
	if err != nil || some.Seeds != 3 || some.Simulated < 3*time.Second {
		t.Errorf("three seeds over the cores: %+v, %v\n%s", some, err, out.String())
	}
}

const mine = `
name: mine
about: A leader dies, and a packet is damaged.
workload: {for: 8s, rate: 30}
schedule:
  - {at: 1s, fault: kill, on: leader, for: 1s}
  - {at: 4s, fault: corrupt, on: any, for: 1s}
steady: {after: 3s}
bounds: {min_bites: 2}
`

// A scenario's file in simulation: what can be done bites, what cannot is named,
// and the run is kept as every chaos run.
func TestPlayInSimulation(t *testing.T) {
	suite.Mark(t, suite.Full)
	var out bytes.Buffer
	b, err := Build(t.Context(), module)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	scn, err := scenario.Parse([]byte(mine))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	o := Options{Module: module, Seed: 3, Out: &out}
	res, err := b.Play(t.Context(), scn, o, dir, "v0", "again")
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if res.Code != check.CodeHeld || res.Bit != 1 || res.Acked < 100 || !slices.Equal(res.NotExercised, []string{"corrupt"}) {
		t.Errorf("%+v\n%s", res, out.String())
	}
	kept, err := report.Make(dir, report.Options{})
	if err != nil || kept.Run.Tier != "T0" || kept.Run.Command != "again" || len(kept.Judgement.Faults) != 1 {
		t.Errorf("judged again: %+v, %v", kept, err)
	}
	live, err := scenarios.Get("twin")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Play(t.Context(), live, o, t.TempDir(), "", ""); err == nil || !strings.Contains(err.Error(), "does not run in simulation") {
		t.Errorf("a scenario for real processes alone: %v", err)
	}
}
