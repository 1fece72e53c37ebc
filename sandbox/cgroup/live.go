package cgroup

import (
	"bytes"
	"strconv"
)

// statSize is enough for memory.stat, which has some 70 lines on v2.
const statSize = 4096

// ResidentBytes returns the memory of the group's processes and of its files in
// memory: what the kernel cannot take back without swap.
func (g *Group) ResidentBytes() int64 {
	resident, _ := g.Memory()
	return resident
}

// Memory returns ResidentBytes, and what the kernel holds for the group: the buffers of
// sockets and pipes, page tables and the like. v1 does not tell those from its caches
// of directories and inodes, and so includes them.
func (g *Group) Memory() (residentBytes, kernelBytes int64) {
	for _, d := range g.dirs {
		if d.has(Memory) {
			return d.held()
		}
	}
	return 0, 0
}

// held includes the groups below.
func (d groupDir) held() (resident, kernel int64) {
	stat := map[string]int64{}
	text, _ := d.read("memory.stat", make([]byte, statSize)) // a counter that is missing is 0
	for line := range bytes.Lines(text) {
		name, value, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
		stat[string(name)], _ = strconv.ParseInt(string(value), 10, 64)
	}
	if d.version == 1 {
		objects, _ := d.number("memory.kmem.usage_in_bytes")
		sockets, _ := d.number("memory.kmem.tcp.usage_in_bytes")
		return stat["total_rss"] + stat["total_shmem"], objects + sockets
	}
	resident = stat["anon"] + stat["shmem"]
	if all, ok := stat["kernel"]; ok {
		return resident, all - stat["slab_reclaimable"] + stat["sock"]
	}
	// Before Linux 5.18 no line has the pages of pipes and Unix sockets.
	current, _ := d.number("memory.current")
	return resident, max(0, current-stat["anon"]-stat["file"]-stat["slab_reclaimable"])
}
