package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"holdfast/chaos/history"
	"holdfast/chaos/run"
	"holdfast/chaos/scenario"
)

// Play runs a scenario in one simulated cluster under o.Seed, keeps it in a
// folder as every chaos run, and has it judged as those are. command repeats it.
func (b Binary) Play(ctx context.Context, scn scenario.Scenario, o Options, dir, version, command string) (*run.Result, error) {
	res := &run.Result{Dir: dir, Code: run.CodeCouldNotRun}
	if !scn.Has(scenario.Sim) {
		return res, fmt.Errorf("scenario %s does not run in simulation: its tiers are %v", scn.Name, scn.Tiers)
	}
	text, err := scn.Text()
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, history.ScenarioFile), text, 0o644)
	}
	if err != nil {
		return res, fmt.Errorf("keep the scenario: %w", err)
	}
	began := time.Now()
	o.Scenario, o.dir = text, dir
	r, err := b.Run(ctx, o)
	if err != nil {
		return res, err
	}
	if len(r.Problems) > 0 { // a run that is kept says none but its own crash
		return res, fmt.Errorf("the simulation has left no history: %s; see where with: %s --trace", r.Problems[0], command)
	}
	meta, err := history.LoadRun(dir)
	if err != nil {
		return res, err
	}
	tally, err := scenario.LoadTally(dir)
	if err != nil {
		return res, err
	}
	res.Run, res.Tally = meta, *tally
	if tally.Failed != "" {
		return res, errors.New(tally.Failed)
	}
	meta.Started, meta.Version, meta.Command = began.UTC(), version, command
	if err := meta.Save(dir); err != nil {
		return res, err
	}
	return res, run.Judge(res)
}
