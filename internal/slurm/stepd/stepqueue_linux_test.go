package stepd

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

var testSettings = Settings{Devices: map[string]int64{"gpu": 2}}

// testJob has 4 CPUs, 2 GPUs, and some more variables.
func testJob(variables string) environ {
	return parseEnviron(strings.Fields("SLURM_CPUS_ON_NODE=4 SLURM_JOB_GPUS=0,1 CUDA_VISIBLE_DEVICES=0,1 " + variables))
}

// The expected values are those of Slurm 22.05.
func TestWhatAStepHolds(t *testing.T) {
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
		job := testJob(c[0])
		s, err := testSettings.parseStep(strings.Fields(c[1]+" fit"), job, job)
		got := "invalid"
		if _, rejected := errors.AsType[rejection](err); rejected {
			got = "rejected"
		} else if err == nil {
			got = fmt.Sprint(s.local().holds)
		}
		if got != c[2] {
			t.Errorf("%s in a job with %s: got %s (%v), want %s", c[1], c[0], got, err, c[2])
		}
	}
}

func TestStepsStartWhenTheyFit(t *testing.T) {
	job := testJob("SLURM_MEM_PER_NODE=300")
	q := newStepQueue(testSettings.resources(job), 1)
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
			caller := testJob("SLURM_MEM_PER_NODE=300 SLURM_NTASKS=1")
			if nested {
				caller[stepMark(turns["driver"].number)] = "1"
			}
			s, err := testSettings.parseStep(strings.Fields(options+" /bin/"+c[0]+" private"), caller, job)
			if err != nil {
				t.Fatal(err)
			}
			turns[c[0]] = new(turn)
			turns[c[0]].describe(s, caller)
			due = q.add(turns[c[0]])
		}
		got := ""
		for _, started := range due {
			got += fmt.Sprintf("%s=%d%v", started.note.Name, started.number, started.shares[0].GPUs)
		}
		if got != c[2] {
			t.Fatalf("after %s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestStepWaitsForTheGPUsThatItInherits(t *testing.T) {
	job := testJob("SLURM_GPUS=2")
	for options, want := range map[string]int{"--gres=gpu:1": 2, "--gpus=1": 1, "--gres=none": 0, "--gres=gpu:1 --overlap": 0} {
		if s, err := testSettings.parseStep(strings.Fields(options+" fit"), job, job); err != nil || s.local().awaitsGPUs != want {
			t.Errorf("%s: got %+v, %v, want %d", options, s, err, want)
		}
	}
}

func TestStepSeesItsGPUsByTheNamesOfItsJob(t *testing.T) {
	step := &share{place: place{GPUs: []int{1}}}
	env := parseEnviron(step.variables(testJob("CUDA_VISIBLE_DEVICES=GPU-a,GPU-b")))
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
		settings, job := testSettings, testJob("")
		settings.UnaskedGPUs = c.unasked
		s, err := settings.parseStep(strings.Fields(c.options+" fit"), job, job)
		if err != nil || s.local().holds.gpus != c.want {
			t.Errorf("%+v: got %+v, %v", c, s, err)
		}
	}
}

// The values are those of Slurm 22.05, except that a terminal has one task.
func TestStepWithOnlyCPUsPerTaskFillsItsJob(t *testing.T) {
	for _, c := range []struct {
		variables, options string
		want               int
	}{
		{"", "-c2", 2}, {"", "-c1 --exclusive", 4}, {"", "-c3", 1}, {"SRUN_CPUS_PER_TASK=2", "", 2},
		{"SLURM_CPUS_PER_TASK=2", "", 1}, {"SLURM_NTASKS=1", "-c2", 1}, {"", "-n1 -c2", 1}, {"", "-c2 --pty", 1},
	} {
		job := testJob(c.variables)
		if s, err := testSettings.parseStep(strings.Fields(c.options+" fit"), job, job); err != nil || s.tasks != c.want {
			t.Errorf("%+v: got %+v, %v", c, s, err)
		}
	}
}

// The values are those of Slurm 22.05, except that a terminal has one task.
func TestTotalOfTasksOverridesTasksPerNode(t *testing.T) {
	for _, c := range []struct {
		variables, options string
		want               int
	}{
		{"SLURM_NTASKS=2", "--ntasks-per-node=1", 2},
		{"SLURM_NTASKS=2", "--ntasks-per-node=4", 2},
		{"SLURM_NTASKS=4", "-n2 --ntasks-per-node=1", 2},
		{"SLURM_NTASKS=4", "-n1 --ntasks-per-node=1", 1},
		{"", "--ntasks-per-node=2 -c1", 2},
		{"SLURM_NTASKS=2", "--ntasks-per-node=1 --pty", 1},
	} {
		job := testJob(c.variables)
		if s, err := testSettings.parseStep(strings.Fields(c.options+" fit"), job, job); err != nil || s.tasks != c.want {
			t.Errorf("%+v: got %+v, %v", c, s, err)
		}
	}
}

func TestExportLeavesAStepItsGPUs(t *testing.T) {
	job := testJob("")
	granted := testJob(strings.Join((&share{place: place{GPUs: []int{1}}}).variables(job), " "))
	for _, list := range []string{"ALL", "NONE", "DATA", "ALL,CUDA_VISIBLE_DEVICES=0"} {
		s, err := testSettings.parseStep([]string{"--gres=gpu:1", "--export=" + list, "fit"}, granted, job)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.environ(0, granted, job)["CUDA_VISIBLE_DEVICES"]; got != "1" {
			t.Errorf("--export=%s: the step sees %q", list, got)
		}
	}
}
