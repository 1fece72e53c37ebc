package sandbox

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// showLimits works on either version of cgroups, and ends within a command substitution.
const showLimits = `cd /sys/fs/cgroup; echo 1 >memory.max; echo 1 >memory/memory.limit_in_bytes
	echo $(cat memory.max cpu.max pids.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us pids/pids.max`

// Each task gets the files that the one before it has left.
func TestLimitsAreShown(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	both(t, func(t *testing.T, r *Runtime) {
		for _, c := range []struct {
			limits Limits
			cgroup string
			cpus   int
		}{
			{Limits{}, "536870912 50000 100000 65", 2},
			{Limits{MemoryBytes: 64 << 20, MaxCPUMillis: 4500, PIDs: 9}, "67108864 450000 100000 10", 5},
			{Limits{CPUMillis: 3000}, "536870912 300000 100000 65", 3},
		} {
			spec := shell(showLimits + `; getconf _NPROCESSORS_ONLN; grep -c ^processor /proc/cpuinfo)`)
			spec.Limits = c.limits
			cpus := min(c.cpus, runtime.NumCPU())
			if o, want := runSpec(t, r, spec), fmt.Sprintln(c.cgroup, cpus, cpus); o.stdout != want {
				t.Errorf("want %q: %s", want, o)
			}
		}
	})
}

func numberOf(t *testing.T, o outcome) int64 {
	t.Helper()
	n, err := strconv.ParseInt(strings.TrimSpace(o.stdout), 10, 64)
	if err != nil {
		t.Fatalf("%v: %s", err, o)
	}
	return n
}

func TestUsageIsShown(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	both(t, func(t *testing.T, r *Runtime) {
		o := runSpec(t, r, shell(`head -c 40M /dev/zero >/tmp/f; cd /sys/fs/cgroup; cat memory.current memory/memory.usage_in_bytes`))
		if mib := numberOf(t, o) >> 20; mib < 40 || mib > 60 {
			t.Errorf("it holds 40 MiB, and is shown %d", mib)
		}
	})
}

// Runtimes find their cgroup by joining these two files.
func TestCgroupIsTheRootOfItsMount(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	o := runSpec(t, testRuntime(t, 0), shell(`(grep -E '^0::|:memory:' /proc/self/cgroup | cut -d: -f3
		grep ' - cgroup' /proc/self/mountinfo | cut -d' ' -f4,6 | cut -d, -f1) | sort -u`))
	wantOutput(t, o, "/\n/ ro\n")
}

// guards P7
func TestCgroupShowsNothingOfOtherOwners(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	inParallel(t)
	both(t, func(t *testing.T, r *Runtime) {
		const faults = `cd /sys/fs/cgroup; cat memory.stat memory/memory.stat | grep '^pgfault ' | cut -d' ' -f2`
		for _, owners := range [][2]string{{"ann", "bob"}, {"ann", ""}, {"", ""}, {"", "bob"}} {
			busy := shell(`for i in $(seq 40); do /bin/true; done; ` + faults)
			busy.Owner = owners[0]
			s, out, _ := start(t, r, busy)
			before := numberOf(t, outcome{s.Wait(), out.String(), ""})
			<-s.gone
			for range 3 { // more than the pool holds
				next := shell(faults)
				next.Owner = owners[1]
				if seen := numberOf(t, runSpec(t, r, next)); seen >= before {
					t.Errorf("%q sees %d page faults, after the %d of %q", owners[1], seen, before, owners[0])
				}
			}
			mustDo(t, r.cgroups.Trim())
		}
		neighbour, _, _ := start(t, r, Spec{Command: []string{"idle"}, Idle: true})
		defer neighbour.Wait()
		defer neighbour.Kill(EndCancelled)
		o := runSpec(t, r, shell(`for f in $(find /sys/fs -name cgroup.procs); do while read p; do echo $p; done <$f; done >/tmp/p; sort -un /tmp/p | sed "s/^$$\$/own/"`))
		wantOutput(t, o, "1\nown\n")
	})
}

func TestPinningHasNoEffect(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	o := runSpec(t, testRuntime(t, 0), shell(`taskset -c $(cut -d- -f1 /sys/devices/system/cpu/online | cut -d, -f1) nproc`))
	wantOutput(t, o, fmt.Sprintln(runtime.NumCPU()))
}

// guards P7
func TestEachSandboxHasItsOwnBootID(t *testing.T) {
	inParallel(t)
	both(t, func(t *testing.T, r *Runtime) {
		seen := map[string]bool{linux.ReadText(layout.BootIDPath): true}
		for range 5 { // later ones get the views of the first
			s, out, _ := start(t, r, shell(`f=`+layout.BootIDPath+`; (chmod u+w $f; echo >$f) 2>/dev/null; cat $f $f | uniq`))
			s.Wait()
			<-s.gone
			id := out.String()
			if len(id) != 37 || seen[id] {
				t.Errorf("the boot ID %q is not the sandbox's own", id)
			}
			seen[id] = true
		}
	})
}

// guards P7
func TestSysShowsOnlyLoopback(t *testing.T) {
	r := deviceRuntime(t, 0)
	spec := shell(`cd /sys; echo class/*/*; stat -c %F class/net/lo; cat class/net/lo/address class/net/lo/mtu`)
	for _, spec := range []Spec{spec, withZeros(spec), withGPU(spec)} {
		wantOutput(t, runSpec(t, r, spec), "class/net/lo\ndirectory\n00:00:00:00:00:00\n65536\n")
	}
}
