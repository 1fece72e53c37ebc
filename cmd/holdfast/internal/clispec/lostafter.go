package clispec

import (
	"errors"

	"github.com/spf13/pflag"

	"holdfast/client"
)

func lostAfterFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	d := f.Duration("lost-after", 0, "how long to keep running during an outage (default a tenth of its age, 3s to 1h; at least 45s for a workspace)")
	return func(t *client.TaskSpec) error {
		if *d < 0 {
			return errors.New("--lost-after: must not be negative")
		}
		t.LostAfter = client.Duration(*d)
		return nil
	}
}
