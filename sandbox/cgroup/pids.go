package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// The numbers of processes and threads are the machine's, and no part of a node's
// capacity. A node that gets no further thread ends, and its launcher without a
// number to give starts no sandbox. So all attempts together have half of them, and
// each a quarter of that at most, which leaves its neighbours some.
const (
	pidsOfAll = 2
	pidsOfOne = 4
	// pidLimit is the kernel's PID_MAX_LIMIT.
	pidLimit = 1 << 22
)

// PIDsReached reports whether the group has counted a refused process or thread. A RefusalWatch tells more.
func (g *Group) PIDsReached() bool { return g.refusedPIDs() > 0 }

func (g *Group) refusedPIDs() (refused int64) {
	for _, d := range g.dirs {
		refused += d.refusedPIDs()
	}
	return refused
}

// Threads counts the group's processes and threads, far more cheaply than PIDs lists them.
func (g *Group) Threads() (n int64, ok bool) {
	for _, d := range g.dirs {
		if d.has(PIDs) {
			return d.number("pids.current")
		}
	}
	return 0, false
}

func (d groupDir) refusedPIDs() int64 {
	if !d.has(PIDs) {
		return 0
	}
	refused, _ := d.field("pids.events", "max")
	return refused
}

// openAbove finds the groups whose limits all attempts share, the nearest first.
func (h *hierarchy) openAbove() {
	if !slices.Contains(h.controllers, PIDs) {
		return
	}
	for dir := h.dir; strings.HasPrefix(dir, h.mount) && dir != "/"; dir = filepath.Dir(dir) {
		d := groupDir{path: dir, counters: map[string]int{}}
		if fd, err := openCounter(filepath.Join(dir, localPIDEvents)); err == nil {
			d.counters[localPIDEvents] = fd
		}
		h.above = append(h.above, d)
	}
}

// boundPIDs bounds the parent group, and with it what one attempt may have.
func (h *hierarchy) boundPIDs() error {
	files := []string{"/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"}
	for dir := h.base; strings.HasPrefix(dir, h.mount); dir = filepath.Dir(dir) {
		files = append(files, filepath.Join(dir, "pids.max"))
	}
	machine := int64(pidLimit)
	for _, file := range files {
		b, _ := os.ReadFile(file)                                                         // a machine's topmost group has none
		if n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil { // or it says "max"
			machine = min(machine, n)
		}
	}
	all := max(1, machine/pidsOfAll)
	h.maxPIDs = max(1, all/pidsOfOne)
	if err := write(filepath.Join(h.dir, "pids.max"), strconv.FormatInt(all, 10)); err != nil {
		return fmt.Errorf("bound the processes of all attempts: %w", err)
	}
	return nil
}
