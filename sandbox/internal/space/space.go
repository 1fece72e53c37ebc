// Package space tells how full a file system is, and has been.
package space

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Space is how full a file system is. The zero value stands for one that cannot be seen.
type Space struct {
	UsedBytes, FreeBytes int64
	Files                int64
	Full                 bool // it refuses writes or new files
}

// At returns the space of the file system at a path.
func At(path string) Space {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return Space{}
	}
	return Of(&st)
}

// OfFile returns the space of a file's file system. f may be nil or closed.
func OfFile(f *os.File) Space {
	var st unix.Statfs_t
	if f == nil || linux.WithFD(f, func(fd int) error { return unix.Fstatfs(fd, &st) }) != nil {
		return Space{}
	}
	return Of(&st)
}

// Of converts the result of statfs.
func Of(st *unix.Statfs_t) Space {
	if st.Blocks == 0 { // it has no bound
		return Space{}
	}
	var unusable uint64
	if st.Type != unix.TMPFS_MAGIC { // ext4 refuses a write that does not fit whole, so some blocks stay free
		unusable = min(512, st.Blocks/8)
	}
	return Space{
		UsedBytes: int64(st.Blocks-st.Bfree) * st.Bsize, FreeBytes: int64(st.Bavail) * st.Bsize, Files: int64(st.Files - st.Ffree),
		Full: st.Bavail <= unusable || st.Files > 0 && st.Ffree == 0,
	}
}

const (
	// fastestWrites, in bytes a second, says how soon a file system could be full.
	fastestWrites = 2 << 30
	// Looks at a file system that changes are within these bounds. The longer one exceeds
	// most short tasks, which then cost no look but the first and the last.
	minSpacePause, maxSpacePause = 2 * time.Millisecond, 250 * time.Millisecond
	// maxUnchangedPause is reached by one that does not change.
	maxUnchangedPause = time.Second
)

// Gauge samples a file system, more often as it fills. The kernel does not count refused
// writes, and a program that has met one often deletes its files before it exits.
type Gauge struct {
	look func() Space

	mu        sync.Mutex // held during a look
	timer     *time.Timer
	stopped   bool
	last      Space
	changedAt time.Time
	peakBytes int64
	filled    bool
}

// Watch starts a gauge, which the caller must stop.
func Watch(look func() Space) *Gauge {
	g := &Gauge{look: look, last: look(), changedAt: time.Now()}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.timer = time.AfterFunc(g.pause(), g.tick)
	return g
}

func (g *Gauge) pause() time.Duration {
	if g.filled || g.last == (Space{}) {
		return maxUnchangedPause
	}
	untilFull := time.Duration(min(float64(g.last.FreeBytes)/fastestWrites, 1) * float64(time.Second))
	unchanged := min(time.Since(g.changedAt)/16, maxUnchangedPause)
	return max(min(untilFull, maxSpacePause), unchanged, minSpacePause)
}

func (g *Gauge) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped {
		g.sample()
		g.timer.Reset(g.pause())
	}
}

func (g *Gauge) sample() {
	now := g.look()
	if now != g.last {
		g.changedAt = time.Now()
	}
	tookTheRest := now.FreeBytes == 0 && g.last.FreeBytes > 0
	g.filled = g.filled || now.Full && (!g.last.Full || tookTheRest)
	g.peakBytes = max(g.peakBytes, now.UsedBytes)
	g.last = now
}

// Stop returns the most that the file system has held, and whether it has become full. One that was
// full from the start does not count, so that a command can read or delete. Only the first call looks.
func (g *Gauge) Stop() (peakBytes int64, filled bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped {
		g.sample()
		g.timer.Stop()
		g.stopped = true
	}
	return g.peakBytes, g.filled
}
