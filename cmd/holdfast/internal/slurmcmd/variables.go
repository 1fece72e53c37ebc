package slurmcmd

import (
	"slices"
	"strings"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// defaultFrom gives an option the value of a variable, unless one of some others is given.
func (in *invocation) defaultFrom(variable, option string, unless ...string) {
	if value, _ := in.Env(variable); value != "" && !in.given.Has(append(unless, option)...) {
		in.given = append(in.given, translate.Option{Name: option, Value: value, Where: variable})
	}
}

// followCancelVariables takes the options that SCANCEL_ variables give.
func (in *invocation) followCancelVariables() {
	for _, option := range []string{"account", "name", "partition", "qos", "state", "wckey"} {
		in.defaultFrom("SCANCEL_"+strings.ToUpper(option), option)
	}
	in.defaultFrom("SCANCEL_USER", "user", "me")
	for _, flag := range []string{"batch", "full", "interactive"} {
		variable := "SCANCEL_" + strings.ToUpper(flag)
		if value, _ := in.Env(variable); stepd.IsTrue(value) {
			in.defaultFrom(variable, flag)
		}
	}
}

// followQueueVariables takes the options that SQUEUE_ variables give.
func (in *invocation) followQueueVariables() {
	in.defaultFrom("SQUEUE_FORMAT", "format", "Format", "long")
	in.defaultFrom("SQUEUE_FORMAT2", "Format", "format", "long")
	for _, option := range []string{"account", "licenses", "partition", "qos", "sort", "states"} {
		in.defaultFrom("SQUEUE_"+strings.ToUpper(option), option)
	}
	in.defaultFrom("SQUEUE_NAMES", "name")
	in.defaultFrom("SQUEUE_USERS", "user", "me")
	if _, isSet := in.Env("SQUEUE_ARRAY"); isSet { // whatever its value
		in.given = append(in.given, translate.Option{Name: "array", Where: "SQUEUE_ARRAY"})
	}
}

// umask returns that of a job or a step.
func (in *invocation) umask() int {
	if mask, isSet := stepd.Umask(in.Env); isSet {
		return mask
	}
	return umask()
}

// errorCode returns the exit code after an error.
func (in *invocation) errorCode() int {
	if slices.Contains([]string{"sbatch", "salloc", "srun"}, in.name()) {
		return stepd.ErrorCode(in.Env)
	}
	return cli.ExitFailure
}
