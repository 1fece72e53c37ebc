package translate

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
)

func TestJobDerivesWhatSlurmDoes(t *testing.T) {
	for body, want := range map[string]string{
		"--gpus=2 --gpus-per-task=1": "2/2 2", "--gpus=t4:4 --gpus-per-task=t4:2": "2/2 4", "--gpus=2 --gpus-per-task=2": "1/1 2",
		"--gpus=2 --gpus-per-task=1 -n 2": "2/2 2", "--exclusive": "/8 4", "--exclusive --gpus=4 -c 3": "/2 4",
		"--exclusive --gpus=4 -n 3": "3/3 4", "--mincpus=3": "/3 1",
	} {
		job, _, err := jobOf("#SBATCH -p gpu " + body)
		if err != nil {
			t.Fatal(err)
		}
		step := job.Steps[0]
		if got := fmt.Sprint(step.Env["SLURM_NTASKS"], "/", step.Env["SLURM_TASKS_PER_NODE"], " ", step.Devices["gpu"]); got != want {
			t.Errorf("%q: tasks/slots and GPUs are %s, want %s", body, got, want)
		}
	}
}

func TestExclusiveJobGetsTheGPUsThatEachNodeCanGive(t *testing.T) {
	s, _ := submission("#SBATCH -p gpu --exclusive")
	s.Cluster.Nodes = append(s.Cluster.Nodes, client.PartitionNode{
		Name: "shared", Partitions: []string{"gpu"}, CPUMillis: 8000, MemoryBytes: 32 << 30, Devices: client.Devices{"gpu": 8}, SharedGPUSlots: 6,
	})
	job, _, err := s.Job()
	if err != nil || job.Steps[0].Env["SLURM_GPUS_ON_NODE"] != "2" || !strings.Contains(strings.Join(s.Cautions, ""), "nodes have more") {
		t.Errorf("%+v, %q, %v", job, s.Cautions, err)
	}
}

func TestMemoryVariableYieldsToAnOption(t *testing.T) {
	for _, c := range []struct {
		directive, variables string
		mib                  int64
	}{
		{"--mem=300", "SBATCH_MEM_PER_CPU", 300},
		{"--mem-per-cpu=50", "SBATCH_MEM_PER_NODE", 100},
		{"--mem=300", "SBATCH_MEM_PER_NODE", 20},
		{"--mem-per-cpu=50", "SBATCH_MEM_PER_NODE SBATCH_MEM_PER_GPU", 100},
		{"", "SBATCH_MEM_PER_NODE SBATCH_MEM_PER_CPU", 0},
	} {
		s, _ := submission("#SBATCH -c 2 " + c.directive)
		s.Options = append(s.Options, SbatchVariables(func(name string) (string, bool) {
			return lookupIn(strings.ReplaceAll(c.variables+" ", " ", "=20 "))(name)
		})...)
		job, _, err := s.Job()
		if (err != nil) != (c.mib == 0) || err == nil && job.Steps[0].Resources.MemoryBytes != c.mib*mebibyte {
			t.Errorf("%+v: %+v, %v", c, job, err)
		}
	}
}

func TestJobCorrectsInheritedCPUsPerTask(t *testing.T) {
	for _, c := range []struct {
		directive string
		want      string
	}{{"-n 2", "1"}, {"-c 2", "2"}} {
		s, _ := submission("#SBATCH -p gpu " + c.directive)
		s.Environ = append(s.Environ, "SLURM_CPUS_PER_TASK=3")
		job, _, err := s.Job()
		if err != nil || job.Steps[0].Env["SLURM_CPUS_PER_TASK"] != c.want {
			t.Errorf("%+v: got %+v, %v", c, job, err)
		}
	}
}

// The values are those of Slurm 22.05.
func TestChildInheritsItsParentsNumberOfTasks(t *testing.T) {
	for _, c := range []struct {
		directive string
		inherits  bool
	}{{"-c 2", true}, {"-c 2 --export=NONE", true}, {"-n 2", false}} {
		s, _ := submission("#SBATCH -p gpu " + c.directive)
		s.ParentEnviron = []string{"SLURM_NTASKS=1"}
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		if got := unpack(t, job, "environment"); strings.Contains(got, "SLURM_NTASKS=1") != c.inherits {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestExportLeavesAJobItsGPUs(t *testing.T) {
	job, _, err := jobOf("#SBATCH -p gpu --gpus=1 --export=ALL,CUDA_VISIBLE_DEVICES=3")
	if err != nil {
		t.Fatal(err)
	}
	if got := unpack(t, job, "environment"); strings.Contains(got, "CUDA_VISIBLE_DEVICES=3") {
		t.Errorf("got %q", got)
	}
}

func TestCPUsPerGPUAddNoTasks(t *testing.T) {
	s, _ := submission("true")
	s.Script, s.Interactive, s.Arguments = nil, true, []string{"true"}
	s.Options, _, _ = NewParser(SrunOptions).Parse(strings.Fields("-p gpu -c 1 --gpus=1 --cpus-per-gpu=2"), false)
	job, _, err := s.Job()
	if err != nil {
		t.Fatal(err)
	}
	if got := job.Steps[0].Env["SLURM_NTASKS"]; got != "1" {
		t.Errorf("got %q tasks", got)
	}
}
