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

	"golang.org/x/sys/unix"

	"holdfast/node/worker"
	"holdfast/sandbox/cgroup"
)

// capacity is what this node offers to tasks: what the configuration says, or
// what this process may use itself.
func (n *Node) capacity() worker.Capacity {
	cpu, memory, err := ownLimits()
	if err != nil && n.cfg.MemoryBytes == 0 {
		n.log.Warn("cannot determine the host's memory: offering tasks 1 GiB; set memory_bytes", "error", err)
	}
	memory = lessReserve(memory, n.cfg.ReservedMemoryBytes)
	// An eighth stays with the node itself and the host's page cache.
	memory -= memory / 8
	return worker.Capacity{CPUMillis: max(0, cmp.Or(n.cfg.CPUMillis, cpu)), MemoryBytes: max(0, cmp.Or(n.cfg.MemoryBytes, memory))}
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

// sandboxLimit returns the memory of all sandboxes together. Workspaces are stopped beyond
// the offer, and the rest gives the node time for that before the kernel kills. By default
// it is half of the eighth that is not offered; a small offer gets more if the host has it.
func sandboxLimit(offer, host int64) int64 {
	const smallHeadroom = 256 << 20
	return offer + max(offer/14, min(smallHeadroom, (host-offer)/2))
}

func (n *Node) limitSandboxes() {
	if n.sandbox == nil || n.offer.MemoryBytes == 0 {
		return
	}
	_, host, _ := ownLimits() // a guess will do
	host = lessReserve(host, n.cfg.ReservedMemoryBytes)
	n.features.SandboxLimitBytes = sandboxLimit(n.offer.MemoryBytes, host)
	if err := n.sandbox.LimitMemory(n.features.SandboxLimitBytes); err != nil {
		n.log.Warn("only the node's own checks bound the memory of all workspaces together", "error", err)
	}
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
