package taskspec

import (
	"slices"
	"time"

	"holdfast/fsm"
)

const (
	// slurmLabel marks the jobs of sbatch and srun.
	slurmLabel = "slurm.partition"
	// slurmTolerance equals Slurm's default SlurmdTimeout.
	slurmTolerance = 5 * time.Minute
)

// tolerateOutages lets a Slurm job outlast a restart of the servers, unless it or its namespace
// names a tolerance. Its writable mounts would otherwise have it killed after one lease.
func tolerateOutages(state *fsm.State, shape *fsm.Shape) {
	isSlurmJob := slices.ContainsFunc(shape.Labels, func(l fsm.Label) bool { return l.Key == slurmLabel })
	if isSlurmJob && shape.LostAfter == 0 && state.RequireLevel(fsm.MinLostAfterLevel, "").Code == fsm.OK {
		shape.MinLostAfter = slurmTolerance
	}
}
