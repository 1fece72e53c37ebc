package translate

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/slurm/stepd"
)

// SallocOptions are those of salloc. It takes some only to say what to do instead.
const SallocOptions = honoured + " " + ignored + " " + unsupported + " no-shell immediate|I kill-command|K x11 bell no-bell"

// Caller is a process that starts a step in a job from outside.
type Caller struct {
	Options Options
	Command []string
	Dir     string
	Environ []string // NAME=VALUE
	Umask   int
	Limits  stepd.Limits
}

// Step returns what the job's own srun needs. That one checks the options.
func (c *Caller) Step() (*stepd.Payload, error) {
	var words []string
	for _, o := range c.Options {
		if o.Name != "jobid" {
			words = append(words, Option{Name: o.Name, Value: o.Value}.String())
		}
	}
	tasks := cmp.Or(c.Options.Value("ntasks"), c.Options.Value("ntasks-per-node"))
	switch {
	case c.Options.Has("pty") && number(tasks) > 1:
		return nil, errors.New("--pty starts one task: leave out --ntasks, and use srun in that shell")
	case tasks != "":
	case c.Options.Has("pty"):
		words = append(words, "--ntasks=1")
	}
	p := &stepd.Payload{Arguments: slices.Concat(words, []string{"--"}, c.Command)}
	p.Umask, p.Limits = c.Umask, c.Limits
	for _, variable := range c.Environ {
		name, _, _ := strings.Cut(variable, "=")
		staysHere := name == "" || strings.HasPrefix(name, "HOLDFAST_") || describesAccount(variable) || slices.Contains(localVariables, name)
		if !staysHere {
			p.Environ = append(p.Environ, variable)
		}
	}
	p.Environ = append(p.Environ, "PWD="+c.Dir)
	withoutPaths := &builder{Submission: &Submission{Resolve: filepath.EvalSymlinks}} // the caller does not know the job's
	withoutPaths.addPrograms(p)
	return p, nil
}

// AllocationOptions returns the options of salloc's job: those of its SALLOC_ variables, and then the given ones.
func AllocationOptions(given Options, lookup func(string) (string, bool)) (Options, error) {
	if o, ok := given.Last("output", "error", "input", "open-mode", "export", "requeue"); ok {
		return nil, o.Errorf("this is not an option of salloc: give it to srun or sbatch")
	}
	if o, ok := given.Last("no-shell"); ok {
		return nil, o.Errorf("the job ends with salloc: use sbatch --wrap 'sleep infinity', and then srun --jobid")
	}
	// Each step brings its caller's variables, so the job stores none.
	options := slices.Concat(Options{{Name: "job-name", Value: "interactive"}}, sallocVariables(lookup), given, Options{{Name: "export", Value: "NIL"}})
	if o, ok := options.Last("immediate", "kill-command", "x11"); ok {
		return nil, o.Errorf("this option is not supported")
	}
	return options, nil
}
