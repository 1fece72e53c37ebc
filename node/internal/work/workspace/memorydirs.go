package workspace

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/workcopy"
)

const (
	// memoryDir, in the data directory, holds images only while they are stored or restored.
	memoryDir = "memory"

	memoryDirsPerNode = 8
)

// memoryDirs gives memory images their turns, and their space on the node's disk.
type memoryDirs struct {
	parent string
	disk   *diskspace.Budget
	turns  *share.Pool

	mu      sync.Mutex
	sizes   map[string]int64 // what was set aside, by directory
	removed chan struct{}    // closed and replaced whenever one is removed
}

func newMemoryDirs(dataDir string, disk *diskspace.Budget) *memoryDirs {
	return &memoryDirs{
		parent: filepath.Join(dataDir, memoryDir), disk: disk,
		turns: share.NewPool("memory images being stored or restored", memoryDirsPerNode),
		sizes: map[string]int64{}, removed: make(chan struct{}),
	}
}

// create returns an empty directory, with space set aside for an image of a size. It waits
// for its turn, and for the space that other images will free.
func (m *memoryDirs) create(ctx context.Context, namespace string, size func() int64) (dir string, remove func(), err error) {
	endTurn, err := m.turns.Take(ctx, share.Claim{Namespace: namespace}, workcopy.UntilItsTurn)
	if err != nil {
		return "", nil, err
	}
	for {
		dir, release, retry, err := m.tryCreate(size())
		if err == nil {
			return dir, sync.OnceFunc(func() {
				m.remove(dir, release)
				endTurn()
			}), nil
		}
		if retry == nil {
			endTurn()
			return "", nil, err
		}
		select {
		case <-retry:
		case <-ctx.Done():
			endTurn()
			return "", nil, err
		}
	}
}

// tryCreate returns a channel with its error if another try could succeed once that is closed.
func (m *memoryDirs) tryCreate(size int64) (dir string, release func(), retry <-chan struct{}, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := os.MkdirAll(m.parent, 0o700); err != nil {
		return "", nil, nil, err
	}
	created, err := os.MkdirTemp(m.parent, "")
	if err != nil {
		return "", nil, nil, err
	}
	release, err = m.disk.Promise(size, func() int64 { return dirBytes(created) })
	if err == nil {
		m.sizes[created] = size
		return created, release, nil, nil
	}
	_ = os.Remove(created) // the next start of the node tries again
	var taken int64
	for _, size := range m.sizes {
		taken += size
	}
	full, isFull := errors.AsType[*diskspace.FullError](err)
	if isFull && taken > 0 && size <= full.Free+taken {
		return "", nil, m.removed, err
	}
	return "", nil, nil, err
}

func (m *memoryDirs) remove(dir string, release func()) {
	_ = os.RemoveAll(dir) // the next start of the node tries again
	m.mu.Lock()
	defer m.mu.Unlock()
	release()
	delete(m.sizes, dir)
	close(m.removed)
	m.removed = make(chan struct{})
}

// written returns the size of all images so far.
func (m *memoryDirs) written() (bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for dir := range m.sizes {
		bytes += dirBytes(dir)
	}
	return bytes
}

func dirBytes(dir string) (bytes int64) {
	entries, _ := os.ReadDir(dir) // it may have been removed
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// reportGrowth counts the growth of a directory as progress, until ctx ends.
func reportGrowth(ctx context.Context, dir string) {
	var last int64
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if size := dirBytes(dir); size > last {
			last = size
			stall.Progress(ctx)
		}
	}
}
