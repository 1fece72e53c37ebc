package space

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestGauge(t *testing.T) {
	const size, unusable = 64 << 20, 2 << 20
	for name, c := range map[string]struct {
		used   []int64 // a tenth of a second apart
		peak   int64
		filled bool
	}{
		"deleted files":       {[]int64{0, 60 << 20, 0}, 60 << 20, false},
		"full for a moment":   {[]int64{0, size - unusable, 0}, size - unusable, true},
		"full from the start": {[]int64{size - unusable, size - unusable, 0}, size - unusable, false},
		"the last bytes":      {[]int64{size - unusable, size}, size, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var used atomic.Int64
			used.Store(c.used[0])
			g := Watch(func() Space {
				n := used.Load()
				return Space{UsedBytes: n, FreeBytes: size - n, Full: size-n <= unusable}
			})
			for _, n := range c.used {
				used.Store(n)
				time.Sleep(100 * time.Millisecond)
			}
			g.Stop()
			used.Store(size + 1)
			time.Sleep(time.Second)
			if peak, filled := g.Stop(); peak != c.peak || filled != c.filled {
				t.Errorf("%s: the peak is %d, and filled is %t", name, peak, filled)
			}
		})
	}
}

func TestDiskIsFullShortlyBeforeItsLastBlock(t *testing.T) {
	for free, want := range map[uint64]bool{513: false, 512: true} {
		if got := Of(&unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC, Bsize: 4096, Blocks: 1 << 20, Bavail: free}); got.Full != want {
			t.Errorf("with %d blocks free: %+v", free, got)
		}
	}
}
