package cgroup

import (
	"path/filepath"
	"time"
)

// The file with a group's CPU quota, and what lifts it, by version.
var (
	quotaFile = [3]string{1: quotaV1, 2: "cpu.max"}
	noQuota   = [3]string{1: "-1", 2: "max"}
)

// ReleaseCPU lifts the quota, until the group is another's. A system call goes on
// when the quota is used up, and what it takes is owed: none of the group's processes
// can die before that is paid back, which at a low quota takes minutes.
func (g *Group) ReleaseCPU() {
	for _, d := range g.dirs {
		if d.has(CPU) {
			_ = write(filepath.Join(d.path, quotaFile[d.version]), noQuota[d.version]) // gone, or without a limit
		}
	}
}

// MayOwe says whether a group that used this much CPU time may have to pay some
// back: not if it is less than what one period grants.
func (g *Group) MayOwe(used time.Duration) bool {
	granted := time.Duration(g.limits.quotaMillis()) * cpuPeriod / 1000 * time.Microsecond
	return g.limits.CPUMillis > 0 && (used == 0 || used > granted) // 0: not counted
}

// Throttled returns how long the quota has kept the group waiting, summed over all CPUs.
func (g *Group) Throttled() time.Duration {
	for _, d := range g.dirs {
		if !d.has(CPU) {
			continue
		}
		if d.version == 2 {
			us, _ := d.field("cpu.stat", "throttled_usec")
			return time.Duration(us)*time.Microsecond - g.throttledBefore
		}
		ns, _ := d.field("cpu.stat", "throttled_time")
		return time.Duration(ns) - g.throttledBefore
	}
	return 0
}

// Quotas is where the quotas of all attempts are, for who lifts them after this
// process's death.
type Quotas struct {
	Dir        string // with a folder for each attempt
	File, None string // in each, and what lifts the quota
	Lock       int    // the descriptor that keeps a successor from the groups
	Freezer    string // like Dir, for v1's freezer; "" without one
}

// Quotas returns that of an open Manager.
func (m *Manager) Quotas() Quotas {
	q := Quotas{Lock: m.lock}
	for _, h := range m.hier {
		for _, c := range h.controllers {
			if c == Freezer {
				q.Freezer = h.dir
			}
			if c == CPU {
				q.Dir, q.File, q.None = h.dir, quotaFile[h.version], noQuota[h.version]
			}
		}
	}
	return q
}
