package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Ceiling lowers a host's CPU and memory to the tightest limits on this process's
// cgroups and their visible ancestors: those of a systemd unit, its slice or a container.
func (h Host) Ceiling(cpuMillis, memoryBytes int64) (cpu, memory int64) {
	for _, dir := range h.ancestry() {
		text := func(name string) string {
			b, _ := os.ReadFile(filepath.Join(dir, name)) // each hierarchy has only some of the files
			return string(b)
		}
		// "No limit" is "max" on v2, and -1 or a huge number on v1.
		for _, s := range []string{text("memory.max"), text("memory.high"), text("memory.limit_in_bytes")} {
			var limit int64
			if _, err := fmt.Sscan(s, &limit); err == nil && limit > 0 {
				memoryBytes = min(memoryBytes, limit)
			}
		}
		for _, s := range []string{text("cpu.max"), text(quotaV1) + " " + text("cpu.cfs_period_us")} {
			var quota, period int64
			if _, err := fmt.Sscan(s, &quota, &period); err == nil && quota > 0 && period > 0 {
				cpuMillis = min(cpuMillis, quota*1000/period)
			}
		}
	}
	return cpuMillis, memoryBytes
}

// ancestry lists this process's cgroup in each hierarchy, and its ancestors up to the mount point.
func (h Host) ancestry() (dirs []string) {
	v1, v2 := mounts(h.MountInfo)
	for line := range strings.Lines(string(h.SelfCgroup)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // ID, controllers, path
		if len(fields) != 3 {
			continue
		}
		mounted := v2
		if controller, _, _ := strings.Cut(fields[1], ","); controller != "" {
			mounted = slices.DeleteFunc(slices.Clone(v1), func(m mount) bool { return !slices.Contains(m.options, controller) })
		}
		for _, m := range mounted {
			dirs = append(dirs, m.point)
			for rel, _ := filepath.Rel(m.root, fields[2]); filepath.IsLocal(rel) && rel != "."; rel = filepath.Dir(rel) {
				dirs = append(dirs, filepath.Join(m.point, rel))
			}
		}
	}
	return dirs
}
