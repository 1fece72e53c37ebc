package scenario

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"holdfast/chaos/check"
	"holdfast/chaos/history"
)

// The codes beside those of package check.
const (
	CodeCouldNotRun = 3
	CodeHalted      = 5
)

// Halted is why a run was stopped that somebody halted.
const Halted = "halted"

// Tally is what a run counts beside its history, on any tier.
type Tally struct {
	Injected  int `json:"injected"`
	Bit       int `json:"bit"`
	Skipped   int `json:"skipped"` // nobody had the role
	Elections int `json:"elections"`
	// Violations are promises that a fault itself, or the simulation, saw
	// broken.
	Violations []string `json:"violations,omitempty"`
	// Missed are bounds that a workload saw broken.
	Missed []string `json:"missed,omitempty"`
	// NotExercised are faults of the scenario that could not be done there.
	NotExercised []string `json:"not_exercised,omitempty"`
	// Unhealed are nodes of a real cluster that were not seen to serve again after
	// a fault: somebody must look at them.
	Unhealed []string `json:"unhealed,omitempty"`
	// Unsteady is why the steady state did not come back within bounds.recover,
	// Unsettled why the nodes' states were not compared at the end, and Failed
	// why the run could not go on. They are empty if all went well.
	Unsteady  string   `json:"unsteady,omitempty"`
	Unsettled string   `json:"unsettled,omitempty"`
	Failed    string   `json:"failed,omitempty"`
	Why       []string `json:"why,omitempty"` // of a code that no verdict explains
}

// Save writes the tally into a run's folder, for whoever judges the run later.
// Do it before Code adds its reasons.
func (t *Tally) Save(dir string) error {
	b, err := json.Marshal(t)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, history.TallyFile), append(b, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the run's counts: %w", err)
	}
	return nil
}

// LoadTally reads the tally of a run's folder. The error is fs.ErrNotExist if the
// run was killed before it had one.
func LoadTally(dir string) (*Tally, error) {
	b, err := os.ReadFile(filepath.Join(dir, history.TallyFile))
	if err != nil {
		return nil, fmt.Errorf("read the run's counts: %w", err)
	}
	var t Tally
	if err := json.Unmarshal(b, &t); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, history.TallyFile), err)
	}
	return &t, nil
}

// Code is a run's exit code: what a reader must hear first. Judged is that of
// the history; what else there is to say is added to the tally.
func (t *Tally) Code(judged int, run *history.Run) int {
	say := func(format string, args ...any) { t.Why = append(t.Why, fmt.Sprintf(format, args...)) }
	late, few := t.Unsteady != "", t.Unsettled != "" || run.Stopped != ""
	if most := run.Limits.Elections; most != nil && t.Elections > *most {
		late = true
		say("the leader changed %d times, at most %d are allowed", t.Elections, *most)
	}
	for _, what := range t.Missed {
		late = true
		say("%s", what)
	}
	if t.Unsteady != "" {
		say("the steady state did not come back: %s", t.Unsteady)
	}
	if t.Bit < run.Limits.Bites {
		few = true
		say("%d faults took effect, want at least %d", t.Bit, run.Limits.Bites)
	}
	if len(t.NotExercised) > 0 {
		few = few || t.Bit == 0
		say("not exercised: %s", strings.Join(t.NotExercised, ", "))
	}
	if t.Unsettled != "" {
		say("the nodes' states were not compared at the end: %s", t.Unsettled)
	}
	for _, what := range t.Unhealed {
		say("recovery was not verified: %s", what)
	}
	if t.Failed != "" {
		say("it could not run: %s", t.Failed)
	}
	switch {
	case len(t.Violations) > 0 || judged == check.CodeSafety:
		return check.CodeSafety
	case len(t.Unhealed) > 0: // whatever else there is to say of a cluster that people use
		return check.CodeNotHealed
	case t.Failed != "":
		return CodeCouldNotRun
	case run.Stopped == Halted:
		return CodeHalted
	case late || judged == check.CodeBound:
		return check.CodeBound
	case judged != check.CodeHeld:
		return judged
	case few:
		return check.CodeInconclusive
	}
	return check.CodeHeld
}

// Run describes a run of the scenario for its history: what it must hold.
func (s *Scenario) Run(seed uint64, tier string) *history.Run {
	return &history.Run{
		Scenario: s.Name, Seed: seed, Tier: tier,
		Bounds: []history.Bound{{Fault: "*", P99: s.Bounds.FailoverP99.D(), Max: s.Bounds.NoWrites.D()}},
		Limits: history.Limits{
			Healthy: s.Steady.After.D(), LateProbes: s.Steady.MaxError, Silence: s.Steady.MaxPause.D(),
			Operations: s.Bounds.MinAcknowledged, Bites: s.Bounds.MinBites,
			Elections: s.Bounds.Elections, Lost: s.Bounds.Lost, Named: s.Bounds.Named.D(),
		},
	}
}

// Strike is a step that has found its targets, for the history.
func (s Step) Strike(targets []string) *history.Fault {
	f := &history.Fault{Type: s.Fault, Targets: targets, Role: s.On.String(), Params: s.With}
	switch s.Fault {
	case "kill", "pause", "zombie", "freeze", "power", "starve-cpu", "disk-hang":
		f.NoQuorum = s.On.Role == Majority || s.On.Role == All
	case "change-voters": // it judges the writes itself
		f.NoQuorum = true
	case "part-read-only", "part-full", "cut-followers":
		f.Harmful = true
	case "part-missing":
		f.Harmful = s.LosesKey()
	}
	return f
}
