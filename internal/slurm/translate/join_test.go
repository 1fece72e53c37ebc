package translate

import (
	"slices"
	"strings"
	"testing"
)

func TestStepFromOutside(t *testing.T) {
	for _, c := range []struct{ line, variable, want string }{
		{"--jobid 7 -l fit -n 2", "", "--label -- fit -n 2"},
		{"--job=x fit", "SLURM_NTASKS=4", "--job-name=x -- fit"},
		{"-n2 fit", "SLURM_NTASKS=4", "--ntasks=2 -- fit"},
		{"--overlap --pty bash", "SLURM_NTASKS=4", "--overlap --pty --ntasks=1 -- bash"},
		{"-n2 --pty bash", "", ""},
	} {
		options, command, err := NewParser(SrunOptions).Parse(strings.Fields(c.line), false)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if step, err := (&Caller{Options: options, Command: command, Environ: []string{c.variable}}).Step(); err == nil {
			got = strings.Join(step.Arguments, " ")
		}
		if got != c.want {
			t.Errorf("%s with %q gives %q, want %q", c.line, c.variable, got, c.want)
		}
	}
}

func TestCallersCredentialsAndMachineStayOutside(t *testing.T) {
	step, err := (&Caller{Dir: "/lab", Environ: strings.Fields("HOLDFAST_TOKEN=x HOME=/x PWD=/link CUDA_VISIBLE_DEVICES=3 SLURM_STEP_ID=1 A=b")}).Step()
	if err != nil || !slices.Equal(step.Environ, []string{"A=b", "PWD=/lab"}) {
		t.Errorf("got %+v, %v", step, err)
	}
}

func TestAllocationFollowsItsOwnVariables(t *testing.T) {
	env := map[string]string{"SALLOC_PARTITION": "gpu", "SALLOC_TIMELIMIT": "5", "SBATCH_ACCOUNT": "lab", "SALLOC_OUTPUT": "log"}
	lookup := func(name string) (string, bool) { return env[name], env[name] != "" }
	options, err := AllocationOptions(Options{{Name: "time", Value: "9"}}, lookup)
	if err != nil || options.Value("partition") != "gpu" || options.Value("time") != "9" || options.Has("account", "output") {
		t.Errorf("got %v, %v", options, err)
	}
	for _, name := range []string{"no-shell", "output", "x11"} {
		if _, err := AllocationOptions(Options{{Name: name}}, lookup); err == nil {
			t.Errorf("--%s is accepted", name)
		}
	}
}

func TestSrunTakesTheBindingOptionsOfAStep(t *testing.T) {
	options, command, err := NewParser(SrunOptions).Parse(strings.Fields("--cpu_bind=v --accel-bind gn a"), false)
	if err != nil || options.Value("cpu-bind") != "v" || len(command) != 1 {
		t.Errorf("got %v and %q: %v", options, command, err)
	}
}
