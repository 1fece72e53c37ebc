package clispec

import (
	"github.com/spf13/pflag"

	"holdfast/client"
)

func filesFromFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	from := f.String("files-from", "", "start with the files of a `save`: template:NAME, workspace:NAME if that is stopped, or a digest")
	return func(t *client.TaskSpec) error {
		t.FilesFrom = *from
		return nil
	}
}
