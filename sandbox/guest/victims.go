package guest

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// daemonAllowance is how much memory a process of the Docker daemon may hold before it competes
// with commands and containers as a victim. Its death would end every container.
const daemonAllowance = 128 << 20

// processSize leaves out the mapped programs and libraries of a process, which do not count against the limit.
type processSize struct {
	pid   int
	owner owner

	privateBytes, sharedBytes int64
}

func (p processSize) bytes() int64 { return p.privateBytes + p.sharedBytes }

// chooseVictims returns processes until they hold more than excessBytes. It begins with the largest
// ones of the command or container that holds the most, so many small workers do not escape it.
// A container loses at least half of its memory.
func chooseVictims(processes []processSize, excessBytes int64) []processSize {
	private, shared := map[owner]int64{}, map[owner]int64{}
	for _, p := range processes {
		private[p.owner] += p.privateBytes
		shared[p.owner] = max(shared[p.owner], p.sharedBytes) // its processes usually share the same memory
	}
	rank := func(p processSize) int64 {
		if p.owner.daemon {
			return p.bytes() - daemonAllowance
		}
		return private[p.owner] + shared[p.owner]
	}
	slices.SortFunc(processes, func(a, b processSize) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.bytes(), a.bytes()))
	})
	if len(processes) > 0 && processes[0].owner.container != "" {
		excessBytes = max(excessBytes, rank(processes[0])/2) // its other workers are probably still growing
	}
	for i, p := range processes {
		if excessBytes < 0 {
			return processes[:i]
		}
		excessBytes -= p.bytes()
	}
	return processes
}

func (m *Machine) processSizes() (processes []processSize) {
	ownerOf := m.owners()
	for _, pid := range allProcesses() {
		mappings, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid)) // it may have exited since
		p := processSize{pid: pid, owner: ownerOf(pid)}
		p.privateBytes, p.sharedBytes = sumMappings(string(mappings))
		if p.bytes() > 0 {
			processes = append(processes, p)
		}
	}
	chargeMemoryFiles(processes)
	return processes
}

// containerBundles has a directory for each running container, named by its ID.
const containerBundles = dockerRunDir + "/containerd/daemon/io.containerd.runtime.v2.task/moby/"

// chargeMemoryFiles adds the files in a container's own tmpfs mounts to its first process, whose end frees them.
func chargeMemoryFiles(processes []processSize) {
	firstOf := map[string]int{}
	for i, p := range processes {
		id := p.owner.container
		if _, known := firstOf[id]; !known && id != "" {
			firstOf[id], _ = strconv.Atoi(readSmall(containerBundles + id + "/init.pid")) // a build step has none there
		}
		if p.pid == firstOf[id] {
			// Shared memory is usually one of those files, and is counted already.
			processes[i].privateBytes += max(0, memoryFileBytes(id, p.pid)-p.sharedBytes)
		}
	}
}

func memoryFileBytes(container string, pid int) (bytes int64) {
	var config struct {
		Mounts []struct{ Type, Destination string }
	}
	readJSON(containerBundles+container+"/config.json", &config)
	for _, mount := range config.Mounts {
		var fs unix.Statfs_t
		if mount.Type == "tmpfs" && unix.Statfs(fmt.Sprintf("/proc/%d/root%s", pid, mount.Destination), &fs) == nil && fs.Type == unix.TMPFS_MAGIC {
			bytes += int64(fs.Blocks-fs.Bfree) * fs.Bsize
		}
	}
	return bytes
}

// sumMappings reads /proc/PID/smaps, the only file in which gVisor tells anonymous memory from mapped files.
func sumMappings(smaps string) (privateBytes, sharedBytes int64) {
	var shared bool // the current mapping is writable shared memory
	for line := range strings.Lines(smaps) {
		key, value, _ := strings.Cut(line, " ")
		var kiB int64
		switch {
		case !strings.HasSuffix(key, ":"): // the addresses of the next mapping
			shared = strings.HasPrefix(value, "rw-s")
		case key == "Anonymous:":
			_, _ = fmt.Sscan(value, &kiB) // gVisor writes a number
			privateBytes += kiB << 10
		case key == "Rss:" && shared:
			_, _ = fmt.Sscan(value, &kiB) // likewise
			sharedBytes += kiB << 10
		}
	}
	return privateBytes, sharedBytes
}
