package clispec

import (
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func deviceFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	read := cli.DeviceFlags(f, "gpus", "GPUs, as `[MODEL:]N`; the default CPUs and memory grow with them",
		"device", "other devices that nodes offer, as `KIND=N` or KIND for one (repeatable)")
	return func(t *client.TaskSpec) (err error) {
		t.Devices, err = read()
		return err
	}
}

func deviceGrants(t *client.TaskSpec) []string {
	if len(t.Devices) == 0 {
		return nil
	}
	return []string{"devices " + t.Devices.String()}
}
