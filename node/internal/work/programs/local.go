package programs

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	// localDir has what is installed beside the system's packages, with its scripts and data.
	localDir = "usr/local"
	// scanTimeout is enough for some hundred thousand files on a cold disk.
	scanTimeout = 30 * time.Second
	// scanShare keeps the scans for tasks to one part in this many of a CPU.
	scanShare = 20
)

// localScan is one walk of localDir, which takes too long for a task's start to wait for it.
type localScan struct {
	began time.Time
	done  chan struct{}

	// These are set before done is closed.
	digest  uint64
	newest  time.Time // of the files and directories
	expires time.Time
}

func (s *localScan) run(root, dataDir string) {
	defer close(s.done)
	d := newDigester(root)
	_ = fs.WalkDir(os.DirFS(root), localDir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil // a task cannot read it either
		}
		changesByItself := entry.Name() == "__pycache__" || filepath.Join(root, name) == dataDir
		if entry.IsDir() && changesByItself {
			return fs.SkipDir
		}
		d.add("/" + name)
		return nil
	})
	s.digest, s.newest = d.sum(), d.newest
	s.expires = time.Now().Add(max(lifetime, scanShare*time.Since(s.began)))
}

func (s *localScan) isDone() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// wait reports whether the scan has ended in time.
func (s *localScan) wait(ctx context.Context) bool {
	ctx, cancel := context.WithDeadline(ctx, s.began.Add(scanTimeout))
	defer cancel()
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	return s.isDone()
}

// localScanner runs one scan at a time.
type localScanner struct {
	mu               sync.Mutex
	previous, latest *localScan // previous is done
}

// scans returns the last two scans. It first starts another, unless the latest still runs or is good enough.
func (s *Service) scans(isGood func(*localScan) bool) (previous, latest *localScan) {
	l := &s.local
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.latest == nil || l.latest.isDone() && !isGood(l.latest) {
		l.previous, l.latest = l.latest, &localScan{began: time.Now(), done: make(chan struct{})}
		go l.latest.run(s.Root, s.dataDir)
	}
	return l.previous, l.latest
}

// localNow returns the present digest of localDir, or 0 if that takes too long.
func (s *Service) localNow(ctx context.Context) uint64 {
	for asked := time.Now(); ; {
		isFresh := func(scan *localScan) bool { return !scan.began.Before(asked) }
		_, latest := s.scans(isFresh)
		ended := latest.wait(ctx)
		if !ended {
			return 0
		}
		if isFresh(latest) {
			return latest.digest
		}
	}
}

// localForTask is called before a command starts. After its end, the result gives a digest from before that start, or 0.
func (s *Service) localForTask() func(context.Context) uint64 {
	start := time.Now()
	previous, latest := s.scans(func(scan *localScan) bool { return start.Before(scan.expires) })
	if latest.isDone() && latest.began.Before(start) {
		previous = latest
	}
	return func(ctx context.Context) uint64 {
		if previous == nil {
			latest.wait(ctx)
		}
		switch {
		case latest.isDone() && latest.newest.Before(start):
			return latest.digest
		case previous != nil:
			return previous.digest
		}
		return 0
	}
}
