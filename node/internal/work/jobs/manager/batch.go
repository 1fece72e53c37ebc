package manager

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
)

func checkBatch(step *client.StepSpec, f *problem.Faults) {
	switch size := f.Within("batch", int64(step.Batch), 0, fsm.MaxBatchSize); {
	case size > 0 && step.Array == "" && step.Lines == nil:
		f.Add("batch", "applies only to an array")
	case size > 1 && step.FilesFrom != "":
		f.Add("batch", "cannot be combined with files_from: each task gets its own copy of those files")
	case size > 1 && (step.Containers || step.JobSocket):
		f.Add("batch", "cannot be combined with containers or job_socket, which belong to one attempt")
	case size > 1 && step.Gang > 0:
		f.Add("batch", "cannot be combined with gang: the members of each task start together")
	case size > 1 && step.OnLost == "fail":
		f.Add("batch", "cannot be combined with on_lost fail: a lost node would fail tasks that never began")
	}
}

// checkVolumeWriters refuses an array whose tasks would compete for a volume.
func checkVolumeWriters(step *client.StepSpec, plan *fsm.StepPlan, f *problem.Faults) {
	writes := slices.ContainsFunc(step.Volumes, func(v client.VolumeMount) bool { return v.Mode == client.VolumeReadWrite })
	isArray := step.Array != "" || step.Lines != nil
	if writes && isArray && (plan.MaxParallel != 1 || step.Batch > 1) {
		f.Add("volumes", "an rw volume has one writer at a time: give the array --max-parallel 1 and no --batch, or use outputs")
	}
}

// planBatch adds the size of a step's batches to its spec. A size of 1 asks for none, not even by default.
func planBatch(size int, plan *fsm.StepPlan) *problem.Error {
	if size == 0 {
		return nil
	}
	spec := plan.Template()
	if size == 1 {
		spec.Shape.Unbatched = true
	} else {
		spec.Shape.BatchSize = uint32(size)
	}
	sub, p := taskspec.Encode(spec)
	plan.Spec = sub.Spec
	return p
}
