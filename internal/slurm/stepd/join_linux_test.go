package stepd

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

// A job that is submitted from that shell inherits its variables, even if it has no GPUs.
func TestShellOfSallocLacksTheVariablesOfTheNode(t *testing.T) {
	got := testJob("SLURM_GPUS_ON_NODE=2 SLURM_NTASKS=2").forAllocation("gpu1")
	want := environ{"SLURM_NTASKS": "2", "SLURM_NODELIST": "gpu1", "SLURM_JOB_NODELIST": "gpu1"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The expected values are those of Slurm 22.05.
func TestOnlyTheCallersVariablesConfigureAStepFromOutside(t *testing.T) {
	for _, c := range []struct{ job, submitter, caller, options, want string }{
		{"SLURM_NTASKS=2 SLURM_MEM_PER_NODE=300", "", "", "--exact", "1 {1 0 2} [   ]"},
		{"SLURM_NTASKS=2 SLURM_MEM_PER_NODE=300", "", "SLURM_NTASKS=3 SLURM_MEM_PER_NODE=20", "--exact", "3 {3 20 2} [   ]"},
		{"SLURM_GPUS_PER_NODE=2", "", "", "--gpus=1", "1 {4 0 1} [   ]"},
		{"SLURM_GPUS_PER_TASK=1", "", "", "", "1 {4 0 1} [   ]"},
		{"SLURM_OPEN_MODE=a", "SLURM_STDOUTMODE=log SRUN_CPUS_PER_TASK=2", "", "", "1 {4 0 2} [   ]"},
	} {
		job := testJob(c.job)
		env := job.forJoined(strings.Fields(c.submitter), strings.Fields(c.caller))
		s, err := testSettings.parseStep(strings.Fields(c.options+" fit"), env, job)
		if err != nil {
			t.Fatal(err)
		}
		streams := s.streams(env)
		if got := fmt.Sprint(s.tasks, s.local().holds, []string{streams.input, streams.output, streams.errors, streams.mode}); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
