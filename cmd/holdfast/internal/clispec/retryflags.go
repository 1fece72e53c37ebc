package clispec

import (
	"github.com/spf13/pflag"

	"holdfast/client"
)

func retryOnFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	codes := f.IntSlice("retry-on", nil, "retry only after these exit `codes`, as in 75,124; 124 includes a timeout and 137 running out of memory")
	resume := f.Bool("resume", false, "start each attempt with the outputs of the one before, such as a checkpoint")
	return func(t *client.TaskSpec) error {
		t.RetryExitCodes = *codes
		t.Resume = *resume
		return nil
	}
}
