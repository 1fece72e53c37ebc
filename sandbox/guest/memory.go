package guest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// To the host, a sandbox is one process, which it can only kill whole. So the sandbox's
// cgroup has some headroom, and the agent kills the largest process at the limit.
const (
	// fastestGrowth, in bytes a second, says how soon the limit could be reached.
	fastestGrowth = 2 << 30
	minGuardPause = 10 * time.Millisecond
	maxGuardPause = time.Second
	// releaseTime is how long gVisor may take to give back the memory of a process.
	releaseTime = 2 * time.Second
)

// guardMemory runs for ever, and sleeps while the agent is alone.
func (m *Machine) guardMemory() {
	for {
		busy, changed := m.state()
		if !busy {
			<-changed
			continue
		}
		free := m.freeBytes()
		if free <= 0 {
			m.killLargest()
		}
		pause := time.Duration(float64(free) / fastestGrowth * float64(time.Second))
		time.Sleep(min(max(pause, minGuardPause), maxGuardPause))
	}
}

// freeBytes leaves out mapped files, which the host can drop. AnonPages includes files in memory.
func (m *Machine) freeBytes() int64 {
	text, _ := os.ReadFile("/proc/meminfo") // without it, the host's limit is left
	_, after, _ := strings.Cut(string(text), "\nAnonPages:")
	var usedKiB int64
	_, _ = fmt.Sscan(after, &usedKiB)
	return m.limits().MemoryBytes - usedKiB<<10
}

// noteKill tells the command that started a process why that ends.
func (m *Machine) noteKill(pid int) {
	m.memoryKills.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.children {
		if slices.Contains(members(p.group), pid) {
			p.killed.Store(true)
		}
	}
}

func (m *Machine) killLargest() {
	var largest, mostPages int
	for _, pid := range allProcesses() {
		var size, resident int
		statm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)) // it may have exited since
		if n, _ := fmt.Sscan(string(statm), &size, &resident); n == 2 && resident > mostPages {
			largest = pid
			mostPages = resident
		}
	}
	if largest == 0 {
		return
	}
	m.noteKill(largest)
	_ = unix.Kill(largest, unix.SIGKILL)
	for deadline := time.Now().Add(releaseTime); m.freeBytes() <= 0 && time.Now().Before(deadline); {
		time.Sleep(minGuardPause)
	}
}
