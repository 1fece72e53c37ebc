package blobs

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/client/blob"
)

// directory holds objects as files. It is created by the first write.
type directory string

func (d directory) path(object string) string { return filepath.Join(string(d), filepath.Base(object)) }

func (d directory) remove(object string) { _ = os.Remove(d.path(object)) } // a sweep retries

func (d directory) has(object string) bool {
	_, err := os.Stat(d.path(object))
	return err == nil
}

func (d directory) create() error {
	err := os.Mkdir(string(d), 0o700)
	if err == nil {
		return syncDir(filepath.Dir(string(d)))
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// write stores an object. The caller has asked the disk budget, and syncs the directory.
func (d directory) write(object string, content blob.Source, durable bool) error {
	f, err := os.CreateTemp(string(d), "tmp-")
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.create(); err != nil {
			return err
		}
		f, err = os.CreateTemp(string(d), "tmp-")
	}
	if err != nil {
		return err
	}
	if err = content(f); err == nil && durable {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(object))
	}
	if err != nil {
		d.remove(f.Name())
	}
	return err
}

// keep makes an object durable on this server.
func (s *Store) keep(object string, sealed []byte) error {
	return s.keepFrom(object, inPieces(sealed), int64(len(sealed)))
}

// pieceBytes is written to a file at a time. Smaller writes cost more system calls. Larger ones make
// the page cache take huge pages, which a virtual machine has often returned to its host.
const pieceBytes = 256 << 10

func writeInPieces(w io.Writer, data []byte) (written int, _ error) {
	for piece := range slices.Chunk(data, pieceBytes) {
		n, err := w.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// inPieces is blob.Bytes without a copy.
func inPieces(data []byte) blob.Source {
	return func(w io.Writer) error {
		_, err := writeInPieces(w, data)
		return err
	}
}

func (s *Store) keepFrom(object string, sealed blob.Source, size int64) error {
	if err := s.host.Disk.Ensure(size); err != nil {
		return err
	}
	if err := s.objects.write(object, sealed, true); err != nil {
		return err
	}
	return s.objectsSync.do(func() error { return syncDir(string(s.objects)) })
}

// sharedSync lets the writers that wait for a sync share the next one.
type sharedSync struct {
	begun atomic.Uint64

	mu  sync.Mutex
	err error // of the latest
}

// do returns the result of a sync that began after the call.
func (s *sharedSync) do(sync func() error) error {
	before := s.begun.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun.Load() == before {
		s.begun.Add(1)
		s.err = sync()
	}
	return s.err
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// cache is a directory that evicts the least recently used objects.
type cache struct {
	directory

	mu      sync.Mutex
	scanned bool
	bytes   int64 // an upper bound
}

func (c *cache) used(object string, now time.Time) { _ = os.Chtimes(c.path(object), now, now) }

// add caches an object, and keeps the cache within limit.
func (c *cache) add(object string, data []byte, limit int64) {
	if int64(len(data)) > limit || c.write(object, inPieces(data), false) != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes += int64(len(data)); !c.scanned || c.bytes > limit {
		c.shrink(limit - limit/10) // the slack makes scans rare
	}
}

func (c *cache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.scanned {
		c.shrink(math.MaxInt64)
	}
	return c.bytes
}

// evict frees want bytes, and a tenth more of the cache so that scans stay rare.
func (c *cache) evict(want int64) (freed int64) {
	before := c.size()
	if before == 0 {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shrink(before - want - before/10)
	return max(0, before-c.bytes)
}

// shrink deletes the oldest objects beyond a size. The caller holds mu.
func (c *cache) shrink(size int64) {
	entries, _ := os.ReadDir(string(c.directory))
	var files []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	c.bytes, c.scanned = 0, true
	for _, f := range files {
		if c.bytes+f.Size() > size {
			c.remove(f.Name())
		} else {
			c.bytes += f.Size()
		}
	}
}
