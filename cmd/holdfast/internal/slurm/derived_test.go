package slurm

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
)

func TestStrictPartitionsDeriveWhatSlurmDoes(t *testing.T) {
	for _, c := range []struct{ body, usual, strict, warning string }{
		{"#SBATCH --gpus=2 --gpus-per-task=1", "/1 2", "2/2 2", "add --ntasks=2"},
		{"#SBATCH --gpus=t4:4 --gpus-per-task=t4:2", "/1 4", "2/2 4", "add --ntasks=2"},
		{"#SBATCH --gpus=2 --gpus-per-task=2", "/1 2", "1/1 2", ""},
		{"#SBATCH --gpus=2 --gpus-per-task=1 -n 2", "2/2 2", "2/2 2", ""},
		{"#SBATCH --exclusive", "/1 1", "/8 4", "ask for them with --gpus"},
		{"#SBATCH --exclusive --gpus=4 -c 3\nmpirun fit", "/1 4", "/2 4", "mpirun finds one slot"},
		{"#SBATCH --exclusive --gpus=4 -n 3\nmpirun fit", "3/3 4", "3/3 4", ""},
		{"#SBATCH --mincpus=3", "/1 1", "/3 1", ""},
	} {
		for strict, want := range map[bool]string{false: c.usual, true: c.strict} {
			s, _ := submission("#SBATCH -p gpu\n" + c.body)
			s.Cluster.Partitions[1].Strict = strict
			job, _, err := s.Job()
			if err != nil {
				t.Fatal(err)
			}
			step := job.Steps[0]
			if got := fmt.Sprint(step.Env["SLURM_NTASKS"], "/", step.Env["SLURM_TASKS_PER_NODE"], " ", step.Devices["gpu"]); got != want {
				t.Errorf("%q, strict %t: tasks/slots and GPUs are %s, want %s", c.body, strict, got, want)
			}
			warnings := strings.Join(s.Cautions, "\n")
			if warns := !strict && c.warning != ""; warns != (warnings != "") || warns && !strings.Contains(warnings, c.warning) {
				t.Errorf("%q, strict %t: %q", c.body, strict, warnings)
			}
		}
	}
}

func TestExclusiveJobGetsTheGPUsThatEachNodeCanGive(t *testing.T) {
	s, _ := submission("#SBATCH -p gpu --exclusive")
	s.Cluster.Partitions[1].Strict = true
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
		s.Options = append(s.Options, FromEnvironment(func(name string) (string, bool) {
			return map[bool]string{true: "20"}[strings.Contains(c.variables, name)], true
		})...)
		job, _, err := s.Job()
		if (err != nil) != (c.mib == 0) || err == nil && job.Steps[0].Resources.MemoryBytes != c.mib*mebibyte {
			t.Errorf("%+v: %+v, %v", c, job, err)
		}
	}
}

func TestStrictJobCorrectsInheritedCPUsPerTask(t *testing.T) {
	for _, c := range []struct {
		directive string
		strict    bool
		want      string
	}{{"-n 2", true, "1"}, {"-c 2", true, "2"}, {"-n 2", false, ""}} {
		s, _ := submission("#SBATCH -p gpu " + c.directive)
		s.Cluster.Partitions[1].Strict = c.strict
		s.Environ = append(s.Environ, "SLURM_CPUS_PER_TASK=3")
		job, _, err := s.Job()
		if err != nil || job.Steps[0].Env["SLURM_CPUS_PER_TASK"] != c.want {
			t.Errorf("%+v: got %+v, %v", c, job, err)
		}
	}
}

// The strict values are those of Slurm 22.05.
func TestStrictChildInheritsItsParentsNumberOfTasks(t *testing.T) {
	for _, c := range []struct {
		directive        string
		strict, inherits bool
	}{{"-c 2", true, true}, {"-c 2 --export=NONE", true, true}, {"-n 2", true, false}, {"-c 2", false, false}} {
		s, _ := submission("#SBATCH -p gpu " + c.directive)
		s.Cluster.Partitions[1].Strict = c.strict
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

func TestExportLeavesAStrictJobItsGPUs(t *testing.T) {
	for _, strict := range []bool{false, true} {
		s, _ := submission("#SBATCH -p gpu --gpus=1 --export=ALL,CUDA_VISIBLE_DEVICES=3")
		s.Cluster.Partitions[1].Strict = strict
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		if got := unpack(t, job, "environment"); strings.Contains(got, "CUDA_VISIBLE_DEVICES=3") == strict {
			t.Errorf("strict %t: got %q", strict, got)
		}
	}
}

func TestCPUsPerGPUAddNoTasks(t *testing.T) {
	s, _ := submission("true")
	s.Script, s.Interactive, s.Arguments, s.Cluster.Partitions[1].Strict = nil, true, []string{"true"}, true
	s.Options, _, _ = NewParser(SrunOptions).Parse(strings.Fields("-p gpu -c 1 --gpus=1 --cpus-per-gpu=2"), false)
	job, _, err := s.Job()
	if err != nil {
		t.Fatal(err)
	}
	if got := job.Steps[0].Env["SLURM_NTASKS"]; got != "1" {
		t.Errorf("got %q tasks", got)
	}
}
