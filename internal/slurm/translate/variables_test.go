package translate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// lookupIn takes variables as NAME=VALUE, separated by spaces.
func lookupIn(variables string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		_, rest, isSet := strings.Cut(" "+variables, " "+name+"=")
		value, _, _ := strings.Cut(rest, " ")
		return value, isSet
	}
}

func TestVariablesOfSrunAreDefaults(t *testing.T) {
	for _, c := range []struct{ variables, given, want string }{
		{"SLURM_NTASKS=2", "", "2 batch"},
		{"SLURM_NTASKS=2", "-n 3", "3 batch"},
		{"SLURM_NPROCS=4 SLURM_NTASKS=2 SLURM_PARTITION=gpu", "", "2 gpu"},
		{"SLURM_PARTITION=gpu", "-p batch", "1 batch"},
		{"SLURM_LABELIO=0 SLURM_JOB_NAME=", "", "1 batch"},
	} {
		s, _ := submission("")
		s.Script, s.Interactive, s.Arguments = nil, true, []string{"true"}
		given, _, _ := NewParser(SrunOptions).Parse(strings.Fields(c.given), false)
		s.Options = append(SrunVariables(lookupIn(c.variables)), given...)
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		if env := job.Steps[0].Env; env["SLURM_NTASKS"]+" "+env["SLURM_JOB_PARTITION"] != c.want {
			t.Errorf("%+v: got %v", c, env)
		}
	}
}

func TestVariableIsTreatedAsItsOptionIs(t *testing.T) {
	for _, c := range []struct {
		read            func(func(string) (string, bool)) Options
		variables, want string
	}{
		{SbatchVariables, "SBATCH_WCKEY=k", `"SLURM_WCKEY":"k"`},
		{SbatchVariables, "SBATCH_GPU_BIND=none", `"SLURM_GPU_BIND":"none"`},
		{SbatchVariables, "SBATCH_NO_REQUEUE=1", `"on_lost":"fail"`},
		{SbatchVariables, "SLURM_HINT=nomultithread", "no effect here: --hint"},
		{SbatchVariables, "SBATCH_BATCH=a", "SBATCH_BATCH: --batch=a: this option is not supported"},
		{sallocVariables, "SALLOC_BURST_BUFFER=a", "SALLOC_BURST_BUFFER: --bb=a: this option is not supported"},
		{SrunVariables, "SLURM_TASK_PROLOG=setup", "SLURM_TASK_PROLOG: --task-prolog=setup: this option is not supported"},
		{SrunVariables, "SLURM_NNODES=65", "SLURM_NNODES: --nodes=65: the job needs 65 nodes"},
	} {
		s, _ := submission("true")
		s.Options = append(s.Options, c.read(lookupIn(c.variables))...)
		job, _, err := s.Job()
		text, _ := json.Marshal(job)
		if got := fmt.Sprint(string(text), err, s.Notices()); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s", c.variables, got)
		}
	}
	if got := SbatchVariables(lookupIn("SBATCH_WAIT=0 SBATCH_NO_REQUEUE=no")); len(got) > 0 {
		t.Errorf("flags that are switched off give %v", got)
	}
}

// An option that nothing reads would be ignored without a word.
func TestEveryVariableNamesAKnownOption(t *testing.T) {
	all := func(string) (string, bool) { return "1", true }
	for known, options := range map[string]Options{SbatchOptions: SbatchVariables(all), SallocOptions: sallocVariables(all), SrunOptions: SrunVariables(all)} {
		for _, o := range options {
			if !slices.Contains(append(namesIn(known), onlyInVariables...), o.Name) {
				t.Errorf("%s is unknown", o)
			}
		}
	}
}

func TestLicencesAreRefusedUnlessTheyNameFileSystems(t *testing.T) {
	for _, list := range []string{"tool:1", "matlab", "gurobi@slurmdb:8", "SCRATCH,matlab", "scratch:10", "scratch@server"} {
		if _, _, err := jobOf("#SBATCH -L " + list); err == nil || !strings.Contains(err.Error(), "job.sh:2: --licenses="+list+": licences are not counted") {
			t.Errorf("%s: got %v", list, err)
		}
	}
	for _, list := range []string{"", "SCRATCH", "cscratch1,project,projecta", "scratch,cfs", "sps", "common"} {
		if _, _, err := jobOf("#SBATCH --licenses=" + list); err != nil {
			t.Errorf("%s: %v", list, err)
		}
	}
}

func TestTimeFormats(t *testing.T) {
	now := time.Date(2026, 3, 4, 8, 5, 9, 0, time.UTC)
	for _, c := range []struct {
		format string
		days   int
		want   string
	}{
		{"", 0, "2026-03-04T08:05:09"}, {"standard", 0, "2026-03-04T08:05:09"}, {"%s", 0, "1772611509"},
		{"%F 1 Jan %-d %-H %k %u%%%Q", 0, "2026-03-04 1 Jan 4 8  8 3%%Q"},
		{"relative", 0, "08:05:09"}, {"relative", -1, "Ystday 08:05"}, {"relative", 2, "Fri 08:05"}, {"relative", -2, "2 Mar 08:05"}, {"relative", 365, "4 Mar 2027"},
	} {
		if got := formatTime(now.AddDate(0, 0, c.days), c.format, now); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
