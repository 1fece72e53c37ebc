package sandbox

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
	"holdfast/sandbox/internal/space"
)

// ext4 does not count refused writes, and a program such as sort deletes its files within milliseconds
// of one. On a busy host no sample falls into that time. So a disk can have a margin beyond its size:
// it counts as full when the margin is entered, but refuses nothing until a gauge has seen that,
// or the margin is used up. Outside of a gauge's time, a file without a name occupies the margin.

// DiskMarginBytes take a program many time slices to write.
const DiskMarginBytes = 32 << 20

type margin struct {
	mu     sync.Mutex // leaf
	filler *os.File   // nil for a volume without a margin
	blocks uint64     // of the margin, as far as files can have them
	filled uint64     // of those, the filler's
	open   bool
}

func (m *margin) create(dir *os.File, bytes int64) (err error) {
	const keptByExt4 = 50 // one part in so many
	m.blocks = uint64(bytes-bytes/keptByExt4) / loopfs.BlockSize
	if m.filler, err = os.OpenFile(linux.ProcPath(dir), os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
		return err
	}
	return m.fill()
}

// fill takes as much of the margin as is free.
func (m *margin) fill() error {
	m.open = false
	return linux.WithFD(m.filler, func(fd int) error {
		var st unix.Stat_t
		err := unix.Fallocate(fd, 0, 0, int64(m.blocks)*loopfs.BlockSize)
		if err == nil || errors.Is(err, unix.ENOSPC) {
			err = unix.Fstat(fd, &st)
		}
		m.filled = uint64(st.Blocks) * 512 / loopfs.BlockSize
		return err
	})
}

// hide returns the space of a file system as if it had no margin. It requires mu.
func (m *margin) hide(dir *os.File) Space {
	var st unix.Statfs_t
	if m.filler == nil || linux.WithFD(dir, func(fd int) error { return unix.Fstatfs(fd, &st) }) != nil {
		return space.OfFile(dir)
	}
	less := func(blocks uint64) uint64 { return max(blocks+m.filled, m.blocks) - m.blocks }
	st.Blocks, st.Bfree, st.Bavail = st.Blocks-m.blocks, less(st.Bfree), less(st.Bavail)
	return space.Of(&st)
}

// Space may be called after Close.
func (v *Volume) Space() Space {
	v.margin.mu.Lock()
	defer v.margin.mu.Unlock()
	return v.margin.hide(v.dir)
}

// WatchSpace starts a gauge, which the caller must stop. It opens the volume's margin until the volume is first seen full.
func (v *Volume) WatchSpace() *SpaceGauge {
	m := &v.margin
	m.mu.Lock()
	if m.filler != nil && m.filler.Truncate(0) == nil {
		m.filled, m.open = 0, true
	}
	m.mu.Unlock()
	return space.Watch(func() Space {
		m.mu.Lock()
		defer m.mu.Unlock()
		now := m.hide(v.dir)
		if now.Full && m.open {
			_ = m.fill() // otherwise writes are refused at its end
		}
		return now
	})
}
