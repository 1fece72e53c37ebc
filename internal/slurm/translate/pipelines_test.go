package translate

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestPartitionsGrantsAndTheirWarnings(t *testing.T) {
	for _, c := range []struct {
		partition       client.Partition
		script, warning string
		socket          bool
	}{
		{client.Partition{}, "sbatch next # or apptainer\nls ~/.singularity", "", true},
		{client.Partition{}, "x=$(/opt/bin/apptainer exec a b)", "apptainer cannot start", true},
		{client.Partition{}, "snakemake --use-singularity", "singularity cannot start", true},
		{client.Partition{Containers: true}, "apptainer exec a b", "", true},
		{client.Partition{}, "srun a & wait $!", "", true},
		{client.Partition{Home: "none"}, "sbatch next", "sbatch cannot reach", false},
		{client.Partition{Home: "ro"}, "true", "", false},
		{client.Partition{Home: "ro", JobSocket: new(true)}, "sbatch next", "", true},
		{client.Partition{JobSocket: new(false)}, "squeue", "squeue cannot reach", false},
	} {
		s, _ := submission("#SBATCH -o none\n" + c.script)
		c.partition.Name = s.Cluster.Partitions[0].Name
		s.Cluster.Partitions[0] = c.partition
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		step, warning := job.Steps[0], strings.Join(s.Cautions, "\n")
		if step.JobSocket != c.socket || step.Containers != c.partition.Containers || !strings.Contains(warning, c.warning) || c.warning == "" && warning != "" {
			t.Errorf("%+v: socket %t, containers %t, warning %q", c, step.JobSocket, step.Containers, warning)
		}
	}
}
