package clispec

import (
	"github.com/spf13/pflag"

	"holdfast/client"
)

func backgroundFlag(f *pflag.FlagSet) func(*client.TaskSpec) error {
	await := f.Bool("await-background", false, "when the command exits, give busy background processes up to 5s (default only its filters)")
	return func(t *client.TaskSpec) error {
		t.AwaitBackground = *await
		return nil
	}
}
