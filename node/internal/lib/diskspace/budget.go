package diskspace

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/consensus/storage"
	"holdfast/internal/units"
)

const (
	// The margin is a share of a small disk, and a fixed size on a large one.
	marginShare, maxMarginBytes = 16, 1 << 30
	// So is the free space below which a disk is low.
	lowShare, maxLowBytes = 5, 10 << 30
	// minFreeBytes is the least in which a node takes tasks: enough for ordinary logs.
	minFreeBytes = 1 << 20
)

// Cache is something on the disk that can be fetched again. Its functions may be
// called from any goroutine.
type Cache struct {
	Order int                            // the lowest is evicted first
	Bytes func() int64                   // what could be evicted now
	Evict func(want int64) (freed int64) // least recently used first
}

// Budget shares out one file system. Its methods are safe for concurrent use.
type Budget struct {
	// CacheMinFree is the percentage of the file system that caches leave free, if that is
	// more than the margin. It refuses no write. Set it before the first use.
	CacheMinFree int

	dir     string
	refused chan struct{}
	caches  atomic.Pointer[[]Cache]

	reserving sync.Mutex   // from checking for free space to taking it
	reserved  atomic.Int64 // by the working directories of running attempts
	unwritten atomic.Int64
	promises  sync.Map // of *promise
}

// New returns the budget of the file system that holds dir.
func New(dir string) *Budget {
	b := &Budget{dir: dir, refused: make(chan struct{}, 1)}
	b.caches.Store(new([]Cache))
	return b
}

// AddCache lets the budget evict from a cache. Only constructors call it.
func (b *Budget) AddCache(c Cache) {
	caches := append(slices.Clone(*b.caches.Load()), c)
	slices.SortStableFunc(caches, func(a, b Cache) int { return a.Order - b.Order })
	b.caches.Store(&caches)
}

// FullError is a refusal for lack of disk space. It wraps ENOSPC.
type FullError struct{ Wanted, Free int64 }

func (e *FullError) Error() string {
	if e.Free < minFreeBytes {
		return "the node's disk is full"
	}
	return fmt.Sprintf("the node's disk is too full: it has %s free, and %s are needed", units.FormatSize(e.Free), units.FormatSize(e.Wanted))
}

func (e *FullError) Unwrap() error { return syscall.ENOSPC }

// space is one look at the file system.
type space struct {
	total, margin int64
	free          int64 // beyond what belongs to the log; negative if that is in use
}

func (b *Budget) look() (s space, ok bool) {
	promised := b.promised() // first, so that no write in between is missed
	var fs unix.Statfs_t
	if unix.Statfs(b.dir, &fs) != nil || fs.Blocks == 0 {
		return s, false // a write will tell
	}
	s.total = int64(fs.Blocks) * fs.Bsize
	s.margin = min(s.total/marginShare, maxMarginBytes)
	s.free = int64(fs.Bavail)*fs.Bsize - storage.LogSpace(s.total) - b.unwritten.Load() - promised
	return s, true
}

func (b *Budget) cached() (bytes int64) {
	for _, c := range *b.caches.Load() {
		bytes += c.Bytes()
	}
	return bytes
}

// evict frees n bytes beyond the margin, as far as the caches can.
func (b *Budget) evict(s space, n int64) space {
	for _, c := range *b.caches.Load() {
		if short := n + s.margin - s.free; short > 0 && c.Evict(short) > 0 {
			s, _ = b.look()
		}
	}
	return s
}

func (b *Budget) take(n int64, keepMargin bool) error {
	s, ok := b.look()
	if !ok || s.free-s.margin >= n {
		return nil
	}
	var kept int64
	if keepMargin {
		kept = s.margin
	}
	free := s.free + b.cached() - kept
	if free >= n { // a request that cannot fit must not empty the caches
		if free = b.evict(s, n).free - kept; free >= n {
			return nil
		}
	}
	select {
	case b.refused <- struct{}{}:
	default:
	}
	return &FullError{Wanted: n, Free: max(0, free)}
}

// Ensure makes space to write n bytes, or returns a *FullError.
func (b *Budget) Ensure(n int64) error { return b.take(n, false) }

// EnsureForTask returns a *FullError while Usage.Full holds.
func (b *Budget) EnsureForTask() error { return b.Ensure(minFreeBytes) }

// EnsureMargin is Ensure for a writer that must also leave the margin free.
func (b *Budget) EnsureMargin(n int64) error { return b.take(n, true) }

// EnsureNotLow returns a *FullError if writing n bytes would leave the disk low. It evicts nothing.
func (b *Budget) EnsureNotLow(n int64) error {
	s, ok := b.look()
	free := min(s.free-s.margin, s.free+b.cached()-s.low())
	if !ok || free >= n {
		return nil
	}
	return &FullError{Wanted: n, Free: max(0, free)}
}

func (s space) low() int64 { return min(s.total/lowShare, maxLowBytes) }

// Spare returns how much can be written without evicting anything.
func (b *Budget) Spare() int64 {
	s, ok := b.look()
	if !ok {
		return math.MaxInt64
	}
	return s.free - s.margin
}

// SetUnwritten says how much sparse volumes have accepted and not yet written to the
// disk, which is therefore not free. It returns what is left beyond the margin.
func (b *Budget) SetUnwritten(n int64) (spare int64) {
	b.unwritten.Store(n)
	return b.Spare()
}

// Reserve makes space for a running attempt's working directory, and calls create
// to allocate it. Call release when the attempt ends. The error is create's or a
// *FullError.
func (b *Budget) Reserve(n int64, create func() error) (release func(), err error) {
	b.reserving.Lock()
	defer b.reserving.Unlock()
	if err := b.take(n, true); err != nil {
		return nil, err
	}
	if err := create(); err != nil {
		return nil, err
	}
	b.reserved.Add(n)
	return sync.OnceFunc(func() { b.reserved.Add(-n) }), nil
}

// promise is space that is set aside for a writer.
type promise struct {
	bytes   int64
	written func() int64
}

// Promise sets n bytes aside for a writer that cannot allocate them in advance, or returns
// a *FullError. written says how many it has taken so far. Call release when it is done.
func (b *Budget) Promise(n int64, written func() int64) (release func(), err error) {
	b.reserving.Lock()
	defer b.reserving.Unlock()
	if err := b.take(n, true); err != nil {
		return nil, err
	}
	p := &promise{n, written}
	b.promises.Store(p, nil)
	return func() { b.promises.Delete(p) }, nil
}

// promised returns what has been set aside and not yet written.
func (b *Budget) promised() (bytes int64) {
	for key := range b.promises.Range {
		p := key.(*promise)
		bytes += max(0, p.bytes-p.written())
	}
	return bytes
}

// Refused signals that a request was refused, and so that Measure may have news.
func (b *Budget) Refused() <-chan struct{} { return b.refused }

// Usage describes the disk. Caches count as free.
type Usage struct {
	TotalBytes, FreeBytes int64
	TaskBytes             int64 // for working directories, including those in use
	Low, Full             bool
}

// Measure evicts caches that occupy the margin, and describes the disk.
func (b *Budget) Measure() (u Usage, ok bool) {
	s, ok := b.look()
	if !ok {
		return u, false
	}
	s = b.evict(s, max(0, s.total/100*int64(b.CacheMinFree)-s.margin))
	free, reserved := s.free+b.cached(), b.reserved.Load()
	u = Usage{TotalBytes: s.total, FreeBytes: max(0, free), TaskBytes: max(0, free+reserved-s.margin), Full: free < minFreeBytes}
	u.Low = u.Full || free+reserved < s.low()
	return u, true
}
