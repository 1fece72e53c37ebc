package clispec

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
)

func volumeFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	given := f.StringArray("volume", nil, "mount a volume, as `NAME:/path[:MODE]`; MODE is ro (the default), cache or rw; repeatable")
	return func(t *client.TaskSpec) error {
		for _, text := range *given {
			mount, err := client.ParseVolumeMount(text)
			if err != nil {
				return fmt.Errorf("--volume %w", err)
			}
			if strings.ContainsAny(mount.Name, `/\.`) {
				return fmt.Errorf("--volume %.200q: want a volume's name; for local files use --input, and for a node's path --mount", text)
			}
			t.Volumes = append(t.Volumes, mount)
		}
		return nil
	}
}

func volumeGrants(t *client.TaskSpec) (grants []string) {
	for _, mount := range t.Volumes {
		grants = append(grants, "volume "+mount.String())
	}
	return grants
}
