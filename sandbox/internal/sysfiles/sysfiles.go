// Package sysfiles makes up the files from which programs learn how many CPUs and which
// network devices they have, and gVisor the limits of its guest.
package sysfiles

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// CPUDir is where the files of Topology belong.
	CPUDir = "/sys/devices/system/cpu"
	// LimitsDir is where the files of Show belong.
	LimitsDir = "/sys/fs"
	// Online and CPUInfo are files of Show that stand for "online" in CPUDir, and for /proc/cpuinfo.
	Online, CPUInfo = ".online", ".cpuinfo"

	// minCPUs is also gVisor's. A program that counts one CPU may leave out locks, but its
	// threads do run at the same time.
	minCPUs = 2

	periodMicros = 100_000
)

// Limits are those of one sandbox.
type Limits struct{ MemoryBytes, CPUMillis, PIDs int64 }

// Cgroup returns the limits as the files of /sys/fs/cgroup, in the layouts of both versions.
func (l Limits) Cgroup() map[string]string {
	quota := l.CPUMillis * periodMicros / 1000
	return map[string]string{
		"cgroup.controllers": "cpu memory pids\n",
		"cpu.max":            fmt.Sprintln(quota, periodMicros),
		"memory.max":         fmt.Sprintln(l.MemoryBytes),
		"memory.high":        "max\n",
		"pids.max":           fmt.Sprintln(l.PIDs),

		"cpu/cpu.cfs_quota_us":              fmt.Sprintln(quota),
		"cpu/cpu.cfs_period_us":             fmt.Sprintln(periodMicros),
		"memory/memory.limit_in_bytes":      fmt.Sprintln(l.MemoryBytes),
		"memory/memory.soft_limit_in_bytes": "9223372036854771712\n", // none
	}
}

// CPUs are those of a host.
type CPUs struct {
	count  int            // one more than the highest number
	usable []int          // by this process, in order
	info   map[int]string // the paragraphs of /proc/cpuinfo
}

// HostCPUs reads them.
func HostCPUs() (CPUs, error) {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return CPUs{}, err
	}
	var allowed unix.CPUSet
	_ = unix.SchedGetaffinity(0, &allowed) // it fails beyond 1,024 CPUs, and then all count
	cpus := cpusOf(string(info), allowed.IsSet)
	// In a container, /proc/cpuinfo may itself be made up.
	present, _ := os.ReadFile(CPUDir + "/present")
	ranges := strings.TrimSpace(string(present))
	last, _ := strconv.Atoi(ranges[strings.LastIndexAny(ranges, ",-")+1:])
	cpus.count = max(cpus.count, last+1)
	return cpus, nil
}

func cpusOf(info string, allowed func(cpu int) bool) CPUs {
	c := CPUs{info: map[int]string{}}
	for paragraph := range strings.SplitAfterSeq(info, "\n\n") {
		var cpu int
		if _, err := fmt.Sscanf(paragraph, "processor : %d", &cpu); err == nil {
			c.count = max(c.count, cpu+1)
			c.usable = append(c.usable, cpu)
			c.info[cpu] = paragraph
		}
	}
	if slices.ContainsFunc(c.usable, allowed) {
		c.usable = slices.DeleteFunc(c.usable, func(cpu int) bool { return !allowed(cpu) })
	}
	return c
}

// Topology describes each CPU as a core of one socket. It has all of the host's, because a
// thread may run on any, and programs use that number as an index.
func (c CPUs) Topology() map[string]string {
	all := fmt.Sprintf("0-%d\n", c.count-1)
	files := map[string]string{"possible": all, "present": all, "kernel_max": fmt.Sprintln(max(c.count-1, 1))}
	socket := c.mask(0, c.count)
	for cpu := range c.count {
		dir := fmt.Sprintf("cpu%d/topology/", cpu)
		files[dir+"core_id"] = fmt.Sprintln(cpu)
		files[dir+"physical_package_id"] = "0\n"
		files[dir+"thread_siblings"] = c.mask(cpu, cpu+1)
		files[dir+"core_siblings"] = socket
	}
	return files
}

// mask formats the CPUs from first up to end in the mask format of cpuset(7).
func (c CPUs) mask(first, end int) string {
	bits := make([]uint32, (c.count+31)/32)
	for cpu := first; cpu < end; cpu++ {
		bits[cpu/32] |= 1 << (cpu % 32)
	}
	var words []string
	for _, word := range slices.Backward(bits) {
		words = append(words, fmt.Sprintf("%08x", word))
	}
	return strings.Join(words, ",") + "\n"
}

// Show returns the files that depend on the CPU limit. Only as many CPUs are online as it can keep busy.
func (c CPUs) Show(cpuMillis int64) map[string]string {
	wanted := max(int(cpuMillis+999)/1000, minCPUs)
	online := c.usable[:min(wanted, len(c.usable))]
	var info strings.Builder
	for _, cpu := range online {
		info.WriteString(c.info[cpu])
	}
	return map[string]string{Online: list(online), CPUInfo: info.String()}
}

// list formats CPUs in the list format of cpuset(7).
func list(cpus []int) string {
	var ranges []string
	for len(cpus) > 0 {
		n := 1
		for n < len(cpus) && cpus[n] == cpus[0]+n {
			n++
		}
		text := strconv.Itoa(cpus[0])
		if n > 1 {
			text += "-" + strconv.Itoa(cpus[n-1])
		}
		ranges = append(ranges, text)
		cpus = cpus[n:]
	}
	return strings.Join(ranges, ",") + "\n"
}
