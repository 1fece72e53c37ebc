package run

import (
	"context"
	"fmt"
	"time"

	"holdfast/chaos/internal/drill"
	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
	"holdfast/client"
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

// drillTimeout is twice what the longest drill takes on a busy machine.
const drillTimeout = 4 * time.Minute

// drill runs the scenario's drill, and adds what the shared files show to the tally.
func (o *own) drill(ctx context.Context) error {
	name := o.r.scn.Workload.Drill
	o.r.tell("phase", "", "drill: %s", name)
	addrs, token, pin := o.lab.Access()
	cl, err := client.New(client.Config{Addrs: addrs, Token: token, CAPin: pin, NoProxy: true})
	if err != nil {
		return err
	}
	defer cl.Close()
	bounded, cancel := context.WithTimeout(ctx, drillTimeout)
	defer cancel()
	d := drill.Drill{Lab: o.lab, Client: cl, Dir: o.ledger.Dir()}
	files, violations, err := d.Run(bounded, name)
	o.r.tap.Count(func(t *scenario.Tally) {
		t.Violations = append(t.Violations, violations...)
		if err != nil && ctx.Err() == nil {
			t.Unsettled = "the drill: " + err.Error()
		}
		t.Why = append(t.Why, fmt.Sprintf("drill %s: %d violations in %d shared files", name, len(violations), files))
	})
	return nil
}
