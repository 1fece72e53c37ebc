package sandbox

import (
	"fmt"
	"os"
	"sync"
	"time"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/agent"
)

// The kernel's peak of a cgroup includes the file cache, which grows to the limit in any task that
// reads much. So a gauge samples what the memory consists of. A sample can miss a short spike, but
// the kernel's peak and that of the largest process cannot, and both give a lower bound.

const (
	// Samples are a sixteenth of the sandbox's age apart, within these bounds.
	minSamplePause, maxSamplePause = 20 * time.Millisecond, time.Second
	// maxIdlePause is reached by a sandbox that uses no CPU time.
	maxIdlePause = 4 * time.Second
	// smallPeakBytes is not worth dividing, which would slow the shortest tasks down.
	smallPeakBytes = 4 << 20
)

// gauge follows the memory of one sandbox. It is safe for concurrent use.
type gauge struct {
	group   *cgroup.Group
	began   time.Time
	scratch func() (leastFreeBytes int64) // may be nil

	ticking sync.Mutex // held during a tick; before Sandbox.mu
	timer   *time.Timer
	stopped bool
	pause   time.Duration
	cpu     time.Duration // at the last tick

	mu                      sync.Mutex // leaf
	sampled                 time.Time
	held, cache, mapped     int64 // peaks, in bytes
	firstRefaults, refaults int64
}

// startGauge also calls scratch, more often as a file system fills.
func startGauge(group *cgroup.Group, scratch func() (leastFreeBytes int64)) *gauge {
	g := &gauge{group: group, began: time.Now(), scratch: scratch, pause: minSamplePause}
	g.ticking.Lock()
	defer g.ticking.Unlock()
	g.timer = time.AfterFunc(g.pause, g.tick)
	return g
}

// stop returns when the gauge no longer reads the group by itself.
func (g *gauge) stop() {
	g.ticking.Lock()
	defer g.ticking.Unlock()
	g.stopped = true
	g.timer.Stop()
}

func (g *gauge) tick() {
	g.ticking.Lock()
	defer g.ticking.Unlock()
	if g.stopped {
		return
	}
	cpu, counted := g.group.CPU()
	if counted && cpu == g.cpu {
		g.pause = min(2*g.pause, maxIdlePause)
		g.timer.Reset(g.pause)
		return
	}
	g.cpu = cpu
	g.pause = min(max(time.Since(g.began)/16, minSamplePause), maxSamplePause)
	g.sample(g.pause / 2)
	if g.scratch != nil {
		g.pause = min(g.pause, agent.LookPause(g.scratch()/2))
	}
	g.timer.Reset(g.pause)
}

// sample does nothing if the last one is younger than maxAge.
func (g *gauge) sample(maxAge time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.sampled) < maxAge {
		return
	}
	stat := g.group.MemoryStat()
	if g.sampled.IsZero() {
		g.firstRefaults = stat.Refaults
	}
	g.sampled = time.Now()
	g.held = max(g.held, stat.ResidentBytes+stat.KernelBytes)
	g.cache = max(g.cache, stat.CacheBytes)
	g.mapped = max(g.mapped, stat.MappedBytes)
	g.refaults = stat.Refaults - g.firstRefaults
}

// usage returns the totals so far, without Wall. largestBytes is the resident peak of one process, or 0.
// The peak leaves out the file cache, which is only sampled. So if a task reads many files, its peak
// can miss a short spike that is spread over several processes.
func (g *gauge) usage(use cgroup.Usage, largestBytes int64) Usage {
	total := use.MemoryPeakBytes
	u := Usage{CPU: use.CPU, MemoryPeakBytes: total, Throttled: g.group.Throttled()}
	if total > 0 && total < smallPeakBytes {
		return u
	}
	g.sample(0)
	g.mu.Lock()
	defer g.mu.Unlock()
	u.MemoryCacheBytes = g.cache
	needed := max(g.held, largestBytes-g.mapped)
	if !use.PeakIsEarlier {
		needed = max(needed, total-g.cache)
	}
	switch {
	case total == 0: // v2 keeps no peak before Linux 5.19
		u.MemoryPeakBytes = needed
	case use.OOMKills == 0:
		u.MemoryPeakBytes = min(needed, total)
	}
	return u
}

// explainThrashing names the memory limit if a sandbox was stopped, or ran out of time, while that
// slowed it down. The kernel kills nothing as long as it can drop a program's own pages and read them again.
func (g *gauge) explainThrashing(res *Result, limitBytes int64) {
	stopped := res.Reason == EndTimeout || res.Reason == EndCancelled || res.Reason == EndCPUTime
	if !stopped || res.MemoryReached || !g.group.MetMemoryLimit() {
		return
	}
	g.sample(0)
	g.mu.Lock()
	defer g.mu.Unlock()
	if reread := g.refaults * int64(os.Getpagesize()); reread >= limitBytes || g.held >= limitBytes-limitBytes/16 && reread > 0 {
		res.MemoryReached = true
		res.Message = join(res.Message, fmt.Sprintf("at its memory limit of %d MiB it had to read %d MiB of its programs and files again", limitBytes>>20, (reread+1<<20-1)>>20))
	}
}
