package translate

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
)

// wideSubmission is for a partition of four nodes with 4 CPUs, 8 GiB and 2 GPUs. The last is down.
func wideSubmission(t *testing.T, directives string) *Submission {
	t.Helper()
	s, err := submission("#SBATCH " + directives)
	if err != nil {
		t.Fatal(err)
	}
	s.Cluster.Nodes = nil
	for i, state := range []string{"up", "up", "up", "down"} {
		s.Cluster.Nodes = append(s.Cluster.Nodes, client.PartitionNode{
			Name: fmt.Sprint("n", i+1), Partitions: []string{"batch"}, State: state, CPUMillis: 4000, MemoryBytes: 8 << 30,
			Devices: client.Devices{"gpu": 2, "gpu-model-t4": 2}, Features: []string{"name"},
		})
	}
	return s
}

// layoutOf shows the gang's size, what each member reserves, and SLURM_NTASKS, _TASKS_PER_NODE and _JOB_CPUS_PER_NODE.
func layoutOf(job *client.JobSpec) string {
	step := job.Steps[0]
	return fmt.Sprintf("%d × %d CPU %s %d GPU|%s|%s|%s", max(1, step.Gang), step.Resources.CPUMillis/1000, sizeText(step.Resources.MemoryBytes/mebibyte),
		step.Devices["gpu"], step.Env["SLURM_NTASKS"], step.Env["SLURM_TASKS_PER_NODE"], step.Env["SLURM_JOB_CPUS_PER_NODE"])
}

func TestTasksAreSpreadOverNodes(t *testing.T) {
	for directives, want := range map[string]string{
		"-n4":                            "1 × 4 CPU 8G 0 GPU|4|4|4",
		"-N1-4":                          "1 × 1 CPU 2G 0 GPU||1|1",
		"-N1 -w n[1-3] -m plane=2 -O":    "1 × 1 CPU 2G 0 GPU||1|1",
		"-N1 --gpus=2 --gres=gpu:1":      "1 × 1 CPU 2G 2 GPU||1|1",
		"-N2":                            "2 × 1 CPU 2G 0 GPU||1(x2)|1(x2)",
		"-N2-100":                        "2 × 1 CPU 2G 0 GPU||1(x2)|1(x2)",
		"-N64":                           "64 × 1 CPU 2G 0 GPU||1(x64)|1(x64)",
		"-N2 -n5":                        "2 × 3 CPU 6G 0 GPU|5|3,2|3(x2)",
		"-N3 -n2":                        "2 × 1 CPU 2G 0 GPU|2|1(x2)|1(x2)",
		"-N2-4 -n10":                     "3 × 4 CPU 8G 0 GPU|10|4,3(x2)|4(x3)",
		"-n5 -c2 --mem=1G":               "3 × 4 CPU 1G 0 GPU|5|2(x2),1|4(x3)",
		"-n4 --mem-per-cpu=3G":           "2 × 2 CPU 6G 0 GPU|4|2(x2)|2(x2)",
		"-n5 --ntasks-per-node=2":        "3 × 2 CPU 4G 0 GPU|5|2(x2),1|2(x3)",
		"-N3 --ntasks-per-node=2":        "3 × 2 CPU 4G 0 GPU|6|2(x3)|2(x3)", // GPT-NeoX needs SLURM_NTASKS then
		"-N2 --exclusive -c2":            "2 × 4 CPU 8G 2 GPU||2(x2)|4(x2)",
		"-N2 --mincpus=3 --mem=0":        "2 × 3 CPU 8G 0 GPU||3(x2)|3(x2)",
		"-N2 --gres=gpu:2":               "2 × 1 CPU 2G 2 GPU||1(x2)|1(x2)",
		"-N2 -n4 --gpus=t4:4":            "2 × 2 CPU 4G 2 GPU|4|2(x2)|2(x2)",
		"--gpus=3":                       "3 × 1 CPU 2G 1 GPU||1(x3)|1(x3)",
		"--gpus=2 --gpus-per-node=1":     "2 × 1 CPU 2G 1 GPU||1(x2)|1(x2)",
		"--gpus=3 --gpus-per-task=1":     "2 × 2 CPU 4G 2 GPU|3|2,1|2(x2)",
		"-N2 --gpus-per-task=2":          "2 × 1 CPU 2G 2 GPU|2|1(x2)|1(x2)",
		"-G4 --mem-per-gpu=1G -N2":       "2 × 1 CPU 2G 2 GPU||1(x2)|1(x2)",
		"-w n[1-2],n1,n4":                "3 × 1 CPU 2G 0 GPU||1(x3)|1(x3)",
		"-N1-3 -w n1,n2":                 "2 × 1 CPU 2G 0 GPU||1(x2)|1(x2)",
		"-n4 --spread-job":               "3 × 2 CPU 4G 0 GPU|4|2,1(x2)|2(x3)",
		"-n4 --spread-job -x n1":         "2 × 2 CPU 4G 0 GPU|4|2(x2)|2(x2)",
		"-N2 --ntasks-per-core=1 -m *:*": "2 × 1 CPU 2G 0 GPU||1(x2)|1(x2)",
	} {
		job, _, err := wideSubmission(t, directives).Job()
		if err != nil {
			t.Errorf("%s: %v", directives, err)
			continue
		}
		step := job.Steps[0]
		if got := layoutOf(job); got != want || step.GangEndsWithFirst != (step.Gang > 1) || step.Gang == 1 {
			t.Errorf("%s: got %s, want %s; ends with the first: %v", directives, got, want, step.GangEndsWithFirst)
		}
	}
}

func TestPlacementThatCannotBeHonouredIsRefused(t *testing.T) {
	for directives, want := range map[string]string{
		"-N65":                            "at most 64",
		"-n130 --ntasks-per-node=2":       "needs 65 nodes",
		"-w n[1-65]":                      "at most 64",
		"-N3-2":                           "less than the minimum",
		"-N0":                             "want a number",
		"-N1 -n5":                         "has 5 CPUs; see",
		"-n17":                            "nor does the job fit on up to 4 nodes",
		"-n16 -x n1":                      "has 16 CPUs",
		"-n1 --gpus=4":                    "has these devices",
		"-N4 --ntasks-per-node=8":         "has 8 CPUs", // signac-flow gave the total for each node
		"-N2 -n6 --ntasks-per-node=2":     "need 3 nodes",
		"-N2 --gpus=3":                    "a multiple of 2",
		"-N2 --gpus=2 --gpus-per-node=2":  "does not match",
		"-N2 -w n1":                       "name all of them",
		"-w n1,n9":                        "only 1 of these",
		"-N2 -m arbitrary":                "want block or cyclic",
		"-N2 -m plane=2":                  "want block or cyclic",
		"-N2 --contiguous":                "--nodelist",
		"-N2 --no-kill":                   "loss of any node",
		"-n8 --overcommit":                "a CPU for each task",
		"-N2 --ntasks-per-socket=2":       "--ntasks-per-node",
		"-N2 --constraint=[name|another]": "brackets",
	} {
		_, _, err := wideSubmission(t, directives).Job()
		if err == nil || !strings.HasPrefix(err.Error(), "job.sh:2: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", directives, err, want)
		}
	}
}

func TestSeveralSmallNodesReplaceTooFewLargeOnes(t *testing.T) {
	s := wideSubmission(t, "-n12")
	s.Cluster.Nodes[0].CPUMillis = 8000
	if job, _, err := s.Job(); err != nil || job.Steps[0].Gang != 3 {
		t.Errorf("got %+v, %v", job, err)
	}
}

func TestAnAutoscalerMayStartOneLargeNode(t *testing.T) {
	s := wideSubmission(t, "-n12")
	s.Cluster.Elastic = true
	if job, _, err := s.Job(); err != nil || job.Steps[0].Gang != 0 {
		t.Errorf("got %+v, %v", job, err)
	}
}

func TestSrunHasATaskOnEachNode(t *testing.T) {
	for directives, want := range map[string]string{"-N3": "3", "-N2 -c2 --exclusive": "4"} {
		s := wideSubmission(t, directives)
		s.Script, s.Interactive, s.Arguments = nil, true, []string{"hostname"}
		if job, _, err := s.Job(); err != nil || job.Steps[0].Env["SLURM_NTASKS"] != want {
			t.Errorf("%s: got %+v, %v", directives, job, err)
		}
		s.Options = append(s.Options, Option{Name: "pty", Value: noValue})
		if _, _, err := s.Job(); err == nil || !strings.Contains(err.Error(), "use salloc") {
			t.Errorf("%s --pty: got %v", directives, err)
		}
	}
}
