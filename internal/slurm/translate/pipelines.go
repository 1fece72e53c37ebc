package translate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/slurm/stepd"
)

// chooseGrants needs the mounts.
func (b *builder) chooseGrants() {
	// With a writable home, a job can already act as its owner at their next login.
	byDefault := cmp.Or(b.partition.Home, "rw") == "rw"
	b.step.JobSocket = *cmp.Or(b.partition.JobSocket, &byDefault)
	b.step.Containers = b.partition.Containers
	if name := b.firstNamed("apptainer", "singularity"); name != "" && !b.step.Containers {
		b.cautions = append(b.cautions, fmt.Sprintf("%s cannot start in partition %s: choose one that has containers, or see docs/run/slurm-pipelines.md#apptainer", name, b.partition.Name))
	}
	if name := b.firstNamed("sbatch", "squeue"); name != "" && !b.step.JobSocket {
		b.cautions = append(b.cautions, fmt.Sprintf("%s cannot reach other jobs from inside partition %s: choose one that has job_socket", name, b.partition.Name))
	}
	b.settings.Links = map[string]string{}
	for _, m := range b.step.Mounts {
		if m.Source != m.Target {
			b.settings.Links[m.Target] = m.Source
		}
	}
}

// firstNamed returns the first of some programs that the job names outside a comment, or "".
func (b *builder) firstNamed(programs ...string) string {
	text := strings.Join(b.Arguments, " ")
	if b.Script != nil {
		text = b.Script.Text
	}
	for line := range strings.Lines(text) {
		code, _, _ := strings.Cut(" "+strings.TrimSpace(line), " #")
		for word := range strings.FieldsFuncSeq(code, func(r rune) bool { return strings.ContainsRune(" \t;|&()`'\"=", r) }) {
			if name := word[strings.LastIndexAny(word, "/-")+1:]; slices.Contains(programs, name) {
				return name
			}
		}
	}
	return ""
}

// launch returns the arguments of the job. An interactive one passes them to its own srun.
func (b *builder) launch() []string {
	if !b.Interactive || len(b.Arguments) == 0 {
		return b.Arguments
	}
	if o, ok := b.Options.Last("pty"); ok && b.size > 1 {
		b.check(o, fmt.Errorf("a terminal is for one task, and the job has %d nodes: use salloc, and then srun --pty in its shell", b.size))
	}
	if b.Options.Has("pty") && (b.tasks > 1 || b.Options.Has("label")) {
		o, _ := b.Options.Last("ntasks", "ntasks-per-node", "label")
		b.check(o, errors.New("cannot be combined with --pty: ask for the CPUs with --cpus-per-task, and use srun in that shell"))
	}
	words := []string{stepd.Srun, "--chdir=."} // the job has already followed SLURM_WORKING_DIR
	if slices.ContainsFunc(b.Environ, func(variable string) bool { return strings.HasPrefix(variable, "SLURM_TIMELIMIT=") }) {
		words = append(words, "--time=0") // likewise, unless an option has overridden that variable
	}
	for _, flag := range []string{"label", "unbuffered", "kill-on-bad-exit", "wait", "job-name"} {
		if o, ok := b.Options.Last(flag); ok {
			words = append(words, Option{Name: flag, Value: o.Value}.String())
		}
	}
	for _, stream := range [][2]string{{"input", "SLURM_JOB_STDIN"}, {"output", "SLURM_JOB_STDOUT"}, {"error", "SLURM_JOB_STDERR"}} {
		if pattern := b.env[stream[1]]; pattern != "" {
			words = append(words, "--"+stream[0]+"="+pattern)
			delete(b.env, stream[1])
		}
	}
	return slices.Concat(words, []string{"--"}, b.Arguments)
}
