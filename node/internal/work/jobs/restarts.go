package jobs

import (
	"context"
	"fmt"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
)

// RestartHook tells a Slurm job with its own supervisor how often it has run before. The attempt's number
// cannot, because it also grows when a task is postponed.
var RestartHook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	// Servers that know host accounts also have the method.
	if a.Key.Attempt == 1 || !a.Spec.Shape.IsSlurm() || a.Spec.Slurm != nil || a.Spec.RunAs == nil {
		return nil
	}
	count, err := fetchRestarts.Call(ctx, a, struct{}{})
	if count > 0 {
		a.SetEnv("SLURM_RESTART_COUNT", fmt.Sprint(count))
	}
	return err
}

var fetchRestarts = attempt.DefineMethod("jobs.restarts", func(_ context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (int64, error) {
	return fsm.Restarts(h.State, task.TaskView), nil
})
