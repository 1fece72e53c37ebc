package supervisor

import (
	"maps"
	"testing"
)

// A job that is submitted from that shell inherits its variables, even if it has no GPUs.
func TestShellOfSallocLacksTheVariablesOfTheNode(t *testing.T) {
	got := strictJob("SLURM_GPUS_ON_NODE=2 SLURM_NTASKS=2").forAllocation("gpu1")
	want := environ{"SLURM_NTASKS": "2", "SLURM_NODELIST": "gpu1", "SLURM_JOB_NODELIST": "gpu1"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
