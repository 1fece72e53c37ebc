package run

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
)

// gracefulFaults must end no process of a gVisor workspace.
var gracefulFaults = []string{"rolling-restart", "rolling-upgrade", "transfer"}

func (r *runner) createCounters(ctx context.Context, cfg workload.Config) (err error) {
	switch n := r.scn.Workload.Counters; {
	case n == 0:
	case r.rootless || r.opt.Real != nil:
		r.tap.Count(func(t *scenario.Tally) { t.NotExercised = append(t.NotExercised, "workload.counters") })
	default:
		r.tell("phase", "", "start %d counters on gVisor", n)
		harsh := slices.ContainsFunc(r.scn.Steps(), func(s scenario.Step) bool { return !slices.Contains(gracefulFaults, s.Fault) })
		r.counters, err = workload.NewCounters(ctx, cfg, n, !harsh)
	}
	return err
}

// verifyCounters adds what became of the counters to the tally.
func (r *runner) verifyCounters(ctx context.Context) {
	r.tell("phase", "", "ask each counter for its last number")
	result := r.counters.Verify(ctx)
	r.tap.Count(func(t *scenario.Tally) {
		t.Violations = append(t.Violations, result.Violations...)
		summary := fmt.Sprintf("counters: %d lost or wrong, %d announced losses", len(result.Violations), result.Announced)
		for _, step := range slices.Sorted(maps.Keys(result.Survived)) {
			summary += fmt.Sprintf(", %d %s survived", result.Survived[step], step)
			if result.Survived[step] == 0 && ctx.Err() == nil {
				t.Failed = "no " + step + " were verified"
			}
		}
		t.Why = append(t.Why, summary, "counters' steps: "+r.counters.Calls.String())
	})
}
