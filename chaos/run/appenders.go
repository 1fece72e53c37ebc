package run

import (
	"context"
	"fmt"

	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
)

func (r *runner) startAppenders(ctx context.Context, cfg workload.Config) (err error) {
	switch w := r.scn.Workload; {
	case w.Appenders == 0:
	case r.rootless || r.opt.Real != nil:
		r.tap.Count(func(t *scenario.Tally) { t.NotExercised = append(t.NotExercised, "workload.appenders") })
	default:
		r.appends, err = workload.StartAppenders(ctx, cfg, w.Appenders)
	}
	return err
}

// verifyAppenders adds what became of the jobs that append to a shared directory to the tally.
func (r *runner) verifyAppenders(ctx context.Context) {
	r.tell("phase", "", "wait for the jobs that append")
	result, err := r.appends.Verify(ctx)
	r.tap.Count(func(t *scenario.Tally) {
		t.Violations = append(t.Violations, result.Violations...)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			t.Unsettled = "the jobs that append: " + err.Error()
		case result.Restarted == 0:
			t.Unsettled = "no job that appends was replaced"
		}
		t.Why = append(t.Why, fmt.Sprintf("appenders: %d violations; %d of %d jobs started again", len(result.Violations), result.Restarted, result.Jobs))
	})
}
