package sandbox

import (
	"fmt"
	"runtime"
	"testing"
)

// Each task gets the files that the one before it has left.
func TestLimitsAreShown(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		for _, c := range []struct {
			limits Limits
			cgroup string
			cpus   int
		}{
			{Limits{}, "536870912 536870912 50000 100000 64", 2},
			{Limits{MemoryBytes: 64 << 20, MaxCPUMillis: 4500, PIDs: 9}, "67108864 67108864 450000 100000 9", 5},
			{Limits{CPUMillis: 3000}, "536870912 536870912 300000 100000 64", 3},
		} {
			spec := shell(`cd /sys/fs/cgroup; echo 1 >memory.max
				echo $(cat memory.max memory/memory.limit_in_bytes cpu.max pids.max; getconf _NPROCESSORS_ONLN; grep -c ^processor /proc/cpuinfo)`)
			spec.Limits = c.limits
			cpus := min(c.cpus, runtime.NumCPU())
			if o, want := runSpec(t, r, spec), fmt.Sprintln(c.cgroup, cpus, cpus); o.stdout != want {
				t.Errorf("want %q: %s", want, o)
			}
		}
	})
}
