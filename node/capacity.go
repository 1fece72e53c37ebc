package node

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"holdfast/node/worker"
	"holdfast/sandbox/cgroup"
)

// capacityOf is what a node offers to tasks: what the configuration says, or
// what this process may use itself.
func capacityOf(cfg *Config, log hclog.Logger) worker.Capacity {
	cpu, memory, err := ownLimits()
	if err != nil && cfg.MemoryBytes == 0 {
		log.Warn("cannot determine the host's memory: offering tasks 1 GiB; set memory_bytes", "error", err)
	}
	memory = lessReserve(memory, cfg.ReservedMemoryBytes)
	// An eighth stays with the node itself and the host's page cache.
	memory -= memory / 8
	return worker.Capacity{CPUMillis: max(0, cmp.Or(cfg.CPUMillis, cpu)), MemoryBytes: max(0, cmp.Or(cfg.MemoryBytes, memory))}
}

// lessReserve returns the host's memory without what others need, but at least half of it.
func lessReserve(host, reserved int64) int64 { return host - min(reserved, host/2) }

// ownLimits returns what this process may use. After an error, the memory is a guess.
func ownLimits() (cpuMillis, memory int64, err error) {
	cpuMillis = int64(runtime.NumCPU()) * 1000 // respects the process's CPU affinity
	memory, err = hostMemory()
	if err != nil {
		memory = 1 << 30
	}
	if host, err := cgroup.ReadHost(); err == nil { // otherwise the sandbox check fails, too
		cpuMillis, memory = host.Ceiling(cpuMillis, memory)
	}
	return cpuMillis, memory, err
}

func (n *Node) sandboxMemory() int64 {
	if n.sandbox == nil {
		return 0
	}
	return n.sandbox.MemoryBytes()
}

// hostMemory is the host's memory in bytes.
func hostMemory() (int64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	return memTotal(text)
}

func memTotal(meminfo []byte) (int64, error) { return meminfoBytes(meminfo, "MemTotal") }

func meminfoBytes(meminfo []byte, name string) (int64, error) {
	lines := bufio.NewScanner(bytes.NewReader(meminfo))
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) == 3 && f[0] == name+":" && f[2] == "kB" {
			kib, err := strconv.ParseInt(f[1], 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("no %s in /proc/meminfo", name)
}

// bootClock is a clock that is never set back and goes on while the host
// sleeps, when Go's own monotonic clock stands still: a worker that slept past
// its lease must notice. Its times compare with each other alone.
func bootClock() time.Time {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return time.Now() // no such clock on this kernel: the next best
	}
	return time.Unix(ts.Sec, ts.Nsec)
}
