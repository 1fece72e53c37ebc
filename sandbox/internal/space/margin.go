package space

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
)

// ext4 does not count refused writes, and a program such as sort deletes its files within milliseconds
// of one. On a busy host no sample falls into that time. So a disk can have a margin beyond its size:
// it counts as full when the margin is entered, but refuses nothing until a gauge has seen that,
// or the margin is used up. Before and after that, a file without a name occupies the margin.

// Margin is that of one file system. The zero value stands for none.
type Margin struct {
	mu     sync.Mutex // leaf
	filler *os.File
	blocks uint64 // of the margin, as far as files can have them
	filled uint64 // of those, the filler's
	open   bool
}

// Take sets a part of a new file system aside.
func (m *Margin) Take(dir *os.File, bytes int64) (err error) {
	const keptByExt4 = 50 // one part in so many
	m.blocks = uint64(bytes-bytes/keptByExt4) / loopfs.BlockSize
	if m.filler, err = os.OpenFile(linux.ProcPath(dir), os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
		return err
	}
	return m.fill()
}

// Close must precede the unmount.
func (m *Margin) Close() { linux.CloseFiles([]*os.File{m.filler}) }

// fill takes as much of the margin as is free.
func (m *Margin) fill() error {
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

// Space is OfFile, as if the file system had no margin.
func (m *Margin) Space(dir *os.File) Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	var st unix.Statfs_t
	if m.filler == nil || linux.WithFD(dir, func(fd int) error { return unix.Fstatfs(fd, &st) }) != nil {
		return OfFile(dir)
	}
	less := func(blocks uint64) uint64 { return max(blocks+m.filled, m.blocks) - m.blocks }
	st.Blocks, st.Bfree, st.Bavail = st.Blocks-m.blocks, less(st.Bfree), less(st.Bavail)
	return Of(&st)
}

// Open frees the margin, and returns a look for Watch that closes it when the file system is first seen full.
func (m *Margin) Open(dir *os.File) (look func() Space) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.filler != nil && m.filler.Truncate(0) == nil {
		m.filled, m.open = 0, true
	}
	return func() Space {
		now := m.Space(dir)
		m.mu.Lock()
		defer m.mu.Unlock()
		if now.Full && m.open {
			_ = m.fill() // otherwise writes are refused at its end
		}
		return now
	}
}
