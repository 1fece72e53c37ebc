package workdir

import (
	"context"
	"sync"
	"time"

	"holdfast/node/internal/attempt"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// filesSampleEvery is longer than most short tasks, which then cost no sample but the last.
const filesSampleEvery = 250 * time.Millisecond

// fileGauge finds the most that a working directory in memory has held. A task may
// delete its scratch files before it ends, and still needs the space for them.
type fileGauge struct {
	used func() (bytes int64, full bool)

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
	peak    int64
}

func reportFilesInMemory(a *attempt.Attempt, volume *sandbox.Volume) {
	g := startFileGauge(volume.Used)
	a.OnFinish(func(_ context.Context, exit *worker.Exit) { exit.FilesInMemory = uint64(g.stop()) })
	a.Defer(func() { g.stop() })
}

func startFileGauge(used func() (int64, bool)) *fileGauge {
	g := &fileGauge{used: used}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.timer = time.AfterFunc(filesSampleEvery, g.tick)
	return g
}

func (g *fileGauge) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped {
		g.sample()
		g.timer.Reset(filesSampleEvery)
	}
}

func (g *fileGauge) sample() {
	bytes, _ := g.used()
	g.peak = max(g.peak, bytes)
}

// stop returns the peak. The directory is not used after the first call.
func (g *fileGauge) stop() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped {
		g.sample()
		g.timer.Stop()
		g.stopped = true
	}
	return g.peak
}
