package supervisor

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestStepsStartInOrder(t *testing.T) {
	q := stepQueue{total: resources{cpus: 3}}
	holding := func(cpus int) *turn { return &turn{holds: resources{cpus: cpus}} }
	first, large, small, last, overlapping := holding(2), holding(3), holding(1), holding(2), holding(0)
	got := [][]*turn{q.add(first), q.add(large), q.add(small), q.add(last), q.add(overlapping), q.remove(overlapping), q.remove(large), q.remove(first)}
	if want := [][]*turn{{first}, nil, nil, nil, {overlapping}, nil, {small}, {last}}; !reflect.DeepEqual(got, want) || last.number != 3 {
		t.Errorf("got %v", got)
	}
}

var strictSettings = Settings{Strict: true, Devices: map[string]int64{"gpu": 2}}

// strictJob has 4 CPUs, 2 GPUs, and some more variables.
func strictJob(variables string) environ {
	return parseEnviron(strings.Fields("SLURM_CPUS_ON_NODE=4 SLURM_JOB_GPUS=0,1 CUDA_VISIBLE_DEVICES=0,1 " + variables))
}

// The expected values are those of Slurm 22.05.
func TestWhatAStrictStepHolds(t *testing.T) {
	const perNode, perCPU = "SLURM_MEM_PER_NODE=300", "SLURM_MEM_PER_CPU=50 SLURM_CPUS_PER_TASK=2"
	const perTask = "SLURM_MEM_PER_GPU=100 SLURM_GPUS_PER_TASK=1"
	for _, c := range [][3]string{
		{perNode, "-n1", "{4 300 2}"},
		{perNode, "-n1 --exact --mem=100 --gres=gpu:1", "{1 100 1}"},
		{perNode, "-n2 --exclusive --mem=0 --gres=none", "{2 0 0}"},
		{perNode, "-n1 -c3 --mem-per-cpu=30 -G1", "{3 90 1}"},
		{perNode, "-n1 --overlap", "{0 0 0}"},
		{perNode, "-n6 -O --gres=gpu:0", "{4 300 0}"},
		{perNode + " SLURM_GPUS=2", "-n1 --gres=gpu:1 --mem-per-gpu=40", "{4 40 1}"},
		{perNode + " SLURM_GPUS_PER_NODE=2", "-n1 -G1", "{4 300 2}"},
		{perCPU, "-n1", "{4 200 2}"},
		{perCPU, "-n1 --exact", "{1 50 2}"},
		{perTask, "-n1 --exact", "{1 100 1}"},
		{perTask, "-n2", "{4 200 2}"},
		{perTask, "-n3", "rejected"},
		{perNode, "--mem=1G", "rejected"},
		{perNode, "--gres=gpu:99999999999999999999", "rejected"},
		{perNode, "-n5", "rejected"},
		{perNode, "--exclusive --overlap", "rejected"},
		{perNode, "--mem=lots", "rejected"},
		{perNode, "--mem=1 --mem-per-cpu=1", "rejected"},
	} {
		job := strictJob(c[0])
		s, err := strictSettings.parseStep(strings.Fields(c[1]+" fit"), job, job)
		got := "invalid"
		if _, rejected := errors.AsType[rejection](err); rejected {
			got = "rejected"
		} else if err == nil {
			got = fmt.Sprint(s.holds)
		}
		if got != c[2] {
			t.Errorf("%s in a job with %s: got %s (%v), want %s", c[1], c[0], got, err, c[2])
		}
	}
}

func TestStrictStepsStartWhenTheyFit(t *testing.T) {
	job := strictJob("SLURM_MEM_PER_NODE=300")
	q := stepQueue{total: strictSettings.resources(job), strict: true}
	turns := map[string]*turn{}
	for _, c := range [][3]string{
		{"a", "-c1 --mem=200 -G1", "a=0[0]"},
		{"b", "-c1 --mem=200 -G1", ""},
		{"c", "-c1 --mem=100 -G1", "c=1[1]"},
		{"d", "-c1 --mem=0 -G1", ""},
		{"e", "--overlap -G1", "e=2[0]"},
		{"c", "ends", "d=3[1]"},
		{"c", "ends", ""},
		{"a", "ends", "b=4[0]"},
		{"b", "ends", ""},
		{"d", "ends", ""},
		{"driver", "-n1", "driver=5[0 1]"},
		{"f", "nested -c1 --mem=10 -G1", "f=6[0]"},
		{"g", "nested -c1 --mem=10 -G1", "g=7[1]"},
		{"h", "nested -c1 --mem=10 -G1", ""},
		{"g", "ends", "h=8[1]"},
	} {
		var due []*turn
		if c[1] == "ends" {
			due = q.remove(turns[c[0]])
		} else {
			options, nested := strings.CutPrefix(c[1], "nested")
			caller := strictJob("SLURM_MEM_PER_NODE=300 SLURM_NTASKS=1")
			if nested {
				caller[stepMark(turns["driver"].number)] = "1"
			}
			s, err := strictSettings.parseStep(strings.Fields(options+" /bin/"+c[0]+" private"), caller, job)
			if err != nil {
				t.Fatal(err)
			}
			turns[c[0]] = new(turn)
			turns[c[0]].describe(s, caller)
			due = q.add(turns[c[0]])
		}
		got := ""
		for _, started := range due {
			got += fmt.Sprintf("%s=%d%v", started.note.Name, started.number, started.gpus)
		}
		if got != c[2] {
			t.Fatalf("after %s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestOtherPartitionsWarnOfClashes(t *testing.T) {
	settings, job := Settings{Devices: strictSettings.Devices}, strictJob("SLURM_MEM_PER_NODE=300")
	q := stepQueue{total: settings.resources(job)}
	for _, c := range [][3]string{
		{"", "--mem=200 --gres=gpu:1", ""},
		{"", "-n1", ""},
		{"CUDA_VISIBLE_DEVICES=1", "--mem=100 --gres=gpu:1", ""},
		{"", "--mem-per-cpu=50", "300 MiB"},
		{"", "-G1", "the same GPUs"},
	} {
		caller := strictJob(c[0])
		s, err := settings.parseStep(strings.Fields(c[1]+" fit"), caller, job)
		if err != nil {
			t.Fatal(err)
		}
		started := q.add(&turn{named: s.named(caller, job, q.total)})
		got := q.clashes(started[0])
		if want := min(len(c[2]), 1); len(got) != want || !strings.Contains(strings.Join(got, ""), c[2]) {
			t.Errorf("%s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestStepWaitsForTheGPUsThatItInherits(t *testing.T) {
	job := strictJob("SLURM_GPUS=2")
	for options, want := range map[string]int{"--gres=gpu:1": 2, "--gpus=1": 1, "--gres=none": 0, "--gres=gpu:1 --overlap": 0} {
		if s, err := strictSettings.parseStep(strings.Fields(options+" fit"), job, job); err != nil || s.awaitsGPUs != want {
			t.Errorf("%s: got %+v, %v, want %d", options, s, err, want)
		}
	}
}

func TestStepSeesItsGPUsByTheNamesOfItsJob(t *testing.T) {
	step := &turn{gpus: []int{1}}
	env := parseEnviron(step.variables(strictJob("CUDA_VISIBLE_DEVICES=GPU-a,GPU-b")))
	if env["CUDA_VISIBLE_DEVICES"] != "GPU-b" || env["SLURM_STEP_GPUS"] != "1" || env["SLURM_GPUS_ON_NODE"] != "1" {
		t.Errorf("got %v", env)
	}
}

// The expected values are those of Slurm 22.05.
func TestStepOfAnExclusiveJobGetsTheGPUsThatItsJobAskedFor(t *testing.T) {
	for _, c := range []struct {
		unasked int
		options string
		want    int
	}{{1, "-n1", 1}, {1, "-n2", 1}, {1, "--gres=gpu:2", 2}, {2, "-n1", 0}, {2, "--gpus=1", 1}} {
		settings, job := strictSettings, strictJob("")
		settings.UnaskedGPUs = c.unasked
		s, err := settings.parseStep(strings.Fields(c.options+" fit"), job, job)
		if err != nil || s.holds.gpus != c.want {
			t.Errorf("%+v: got %+v, %v", c, s, err)
		}
	}
}

// The strict values are those of Slurm 22.05, except that a terminal has one task.
func TestStepWithOnlyCPUsPerTaskFillsItsJob(t *testing.T) {
	for _, c := range []struct {
		variables, options string
		strict             int
	}{
		{"", "-c2", 2}, {"", "-c1 --exclusive", 4}, {"", "-c3", 1}, {"SRUN_CPUS_PER_TASK=2", "", 2},
		{"SLURM_CPUS_PER_TASK=2", "", 1}, {"SLURM_NTASKS=1", "-c2", 1}, {"", "-n1 -c2", 1}, {"", "-c2 --pty", 1},
	} {
		for strict, want := range map[bool]int{true: c.strict, false: 1} {
			settings, job := Settings{Strict: strict}, strictJob(c.variables)
			s, err := settings.parseStep(strings.Fields(c.options+" fit"), job, job)
			if err != nil || s.tasks != want {
				t.Errorf("%+v, strict %t: got %+v, %v", c, strict, s, err)
			}
		}
	}
}

// The strict values are those of Slurm 22.05, except that a terminal has one task. Zero stands for an error.
func TestTotalOfTasksOverridesTasksPerNode(t *testing.T) {
	for _, c := range []struct {
		variables, options string
		strict, other      int
	}{
		{"SLURM_NTASKS=2", "--ntasks-per-node=1", 2, 1},
		{"SLURM_NTASKS=2", "--ntasks-per-node=4", 2, 4},
		{"SLURM_NTASKS=4", "-n2 --ntasks-per-node=1", 2, 0},
		{"SLURM_NTASKS=4", "-n1 --ntasks-per-node=1", 1, 1},
		{"", "--ntasks-per-node=2 -c1", 2, 2},
		{"SLURM_NTASKS=2", "--ntasks-per-node=1 --pty", 1, 1},
	} {
		for strict, want := range map[bool]int{true: c.strict, false: c.other} {
			settings, job := Settings{Strict: strict}, strictJob(c.variables)
			s, err := settings.parseStep(strings.Fields(c.options+" fit"), job, job)
			got := 0
			if err == nil {
				got = s.tasks
			}
			if got != want {
				t.Errorf("%+v, strict %t: got %d tasks, %v", c, strict, got, err)
			}
		}
	}
}

func TestExportLeavesAStrictStepItsGPUs(t *testing.T) {
	job := strictJob("")
	granted := strictJob(strings.Join((&turn{gpus: []int{1}}).variables(job), " "))
	for _, list := range []string{"ALL", "NONE", "DATA", "ALL,CUDA_VISIBLE_DEVICES=0"} {
		s, err := strictSettings.parseStep([]string{"--gres=gpu:1", "--export=" + list, "fit"}, granted, job)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.environ(0, granted, job)["CUDA_VISIBLE_DEVICES"]; got != "1" {
			t.Errorf("--export=%s: the step sees %q", list, got)
		}
	}
}
