package jobs

import (
	"context"
	"fmt"
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
)

// slurmLabel marks the jobs of sbatch and srun.
const slurmLabel = "slurm.partition"

// RestartHook tells a Slurm job how often it has run before. The attempt's number
// cannot, because it also grows when a task is postponed.
var RestartHook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	labelled := slices.ContainsFunc(a.Spec.Shape.Labels, func(l fsm.Label) bool { return l.Key == slurmLabel })
	// Servers that know host accounts also have the method.
	if a.Key.Attempt == 1 || !labelled || a.Spec.RunAs == nil {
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
