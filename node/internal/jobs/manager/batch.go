package manager

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
)

const batchLevel = 6

func checkBatch(step *client.StepSpec, f *problem.Faults) {
	switch size := f.Within("batch", int64(step.Batch), 0, fsm.MaxBatchSize); {
	case size > 0 && step.Array == "" && step.Lines == nil:
		f.Add("batch", "applies only to an array")
	case size > 1 && step.OnLost == "fail":
		f.Add("batch", "cannot be combined with on_lost fail: a lost node would fail tasks that never began")
	}
}

// planBatch adds the size of a step's batches to its spec.
func (m *Manager) planBatch(size int, plan *fsm.StepPlan) *problem.Error {
	if size <= 1 {
		return nil
	}
	if p := problem.FromResult(m.Host.State.RequireLevel(batchLevel, "an array with batches")); p != nil {
		return p
	}
	spec := plan.Template()
	spec.Shape.BatchSize = uint32(size)
	sub, p := taskspec.Encode(spec)
	plan.Spec = sub.Spec
	return p
}
