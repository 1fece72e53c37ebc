package clispec

import (
	"math"
	"time"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// UpdateFlags adds the flags that update and job update share. read returns those that were given.
func UpdateFlags(f *pflag.FlagSet) (read func() (client.TaskUpdate, error)) {
	timeout := f.Duration("timeout", 0, "maximum run time per attempt, counted from its start")
	priority := f.Int("priority", 0, "0 to 100; higher goes first")
	lostAfter := f.Duration("lost-after", 0, "how long it outlasts an outage; a running attempt keeps a longer tolerance")
	cpus := f.Float64("cpus", 0, "CPUs to reserve, as in 2 or 0.5; not for a running task")
	memory := f.String("memory", "", "memory limit, as in 4GiB; not for a running task")
	disk := f.String("disk", "", "size of /work on disk; not for a running task")
	devices := cli.DeviceFlags(f, "gpus", "GPUs, as `[MODEL:]N`; not for a running task", "device", "other devices, as `KIND=N`; not for a running task")
	return func() (u client.TaskUpdate, err error) {
		if f.Changed("timeout") && *timeout <= 0 {
			return u, cli.Usagef("--timeout must be positive")
		}
		if inRange := *cpus >= 0.01 && *cpus <= 1024; f.Changed("cpus") && !inRange {
			return u, cli.Usagef("--cpus must be from 0.01 to 1024")
		}
		if inRange := *lostAfter > 0 && *lostAfter <= 24*time.Hour; f.Changed("lost-after") && !inRange {
			return u, cli.Usagef("--lost-after must be positive, and at most 24h")
		}
		u.LostAfter = client.Duration(*lostAfter)
		u.Timeout = client.Duration(*timeout)
		u.CPUMillis = int(math.Round(*cpus * 1000))
		if f.Changed("priority") {
			u.Priority = priority
		}
		if u.MemoryBytes, err = ParseSize(*memory); err != nil {
			return u, cli.Usagef("--memory: %w", err)
		}
		if u.DiskBytes, err = ParseSize(*disk); err != nil {
			return u, cli.Usagef("--disk: %w", err)
		}
		changed, err := devices()
		u.Devices = changed.OrNil()
		return u, err
	}
}
