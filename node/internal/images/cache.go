package images

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/node/internal/diskspace"
	"holdfast/sandbox"
)

// markerFile is written last and removed first. Its time is that of the last use.
const markerFile = "image.json"

// cache holds unpacked images and evicts the least recently used.
type cache struct {
	dir  string
	disk *diskspace.Budget

	mu      sync.Mutex
	entries map[string]*entry
	bytes   int64 // including entries that are being filled
}

type entry struct {
	Key    string  `json:"key"`
	Bytes  int64   `json:"bytes"`
	Config variant `json:"config"`
	// Objects are those of the blob store that hold an imported image.
	Objects []string `json:"objects,omitempty"`

	dir     string
	pull    pullState
	users   int
	used    time.Time
	filling chan struct{} // nil once it is complete
	err     error         // set before filling is closed
}

func (e *entry) rootFS() string { return filepath.Join(e.dir, "rootfs") }

// openCache also returns the directories that a crash left behind.
func openCache(dir string, disk *diskspace.Budget) (c *cache, incomplete []string) {
	c = &cache{dir: dir, disk: disk, entries: map[string]*entry{}}
	found, _ := os.ReadDir(dir) // it is created on first use
	for _, f := range found {
		e := &entry{dir: filepath.Join(dir, f.Name())}
		data, _ := os.ReadFile(filepath.Join(e.dir, markerFile))
		info, err := os.Stat(filepath.Join(e.dir, markerFile))
		if err != nil || json.Unmarshal(data, e) != nil || c.entries[e.Key] != nil {
			incomplete = append(incomplete, e.dir)
			continue
		}
		if root, err := os.OpenRoot(e.rootFS()); err == nil { // an earlier release may have unpacked it
			_ = sandbox.TrustRepositories(root) // everything but git works without
			root.Close()
		}
		e.used, c.entries[e.Key] = info.ModTime(), e
		c.bytes += e.Bytes
	}
	return c, incomplete
}

// discard leaves what it cannot remove to the next start.
func discard(dir string) {
	_ = os.Remove(filepath.Join(dir, markerFile))
	_ = os.RemoveAll(dir)
}

func (c *cache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// acquire returns an entry, which stays until release. One caller fills a missing
// entry while the others wait; if it is interrupted, one of them takes over.
func (c *cache) acquire(ctx context.Context, key string, fill func(*entry, *os.Root) error) (*entry, error) {
	for ctx.Err() == nil {
		c.mu.Lock()
		e, found := c.entries[key]
		if !found {
			e = &entry{Key: key, dir: filepath.Join(c.dir, rand.Text()), filling: make(chan struct{})}
			c.entries[key] = e
		}
		filling := e.filling
		if !found || filling == nil {
			e.users++
		}
		c.mu.Unlock()
		switch {
		case !found:
			return e, c.finish(e, e.create(fill))
		case filling == nil:
			if err := os.Chtimes(filepath.Join(e.dir, markerFile), time.Time{}, time.Now()); !errors.Is(err, os.ErrNotExist) {
				return e, nil
			}
			c.mu.Lock() // an operator deleted it
			c.forget(e)
			c.mu.Unlock()
			continue
		}
		select {
		case <-ctx.Done():
		case <-filling:
			if final(e.err) || errors.Is(e.err, errPullStalled) {
				return nil, e.err
			}
		}
	}
	return nil, ctx.Err()
}

func (e *entry) create(fill func(*entry, *os.Root) error) error {
	if err := errors.Join(os.MkdirAll(e.rootFS(), 0o700), os.Chmod(e.rootFS(), 0o755)); err != nil {
		return err
	}
	root, err := os.OpenRoot(e.rootFS())
	if err != nil {
		return err
	}
	defer root.Close()
	if err := fill(e, root); err != nil {
		return err
	}
	marker, err := os.Create(filepath.Join(e.dir, markerFile))
	if err != nil {
		return err
	}
	if err = unix.Syncfs(int(marker.Fd())); err == nil {
		err = json.NewEncoder(marker).Encode(e)
	}
	return errors.Join(err, marker.Close())
}

func (c *cache) finish(e *entry, err error) error {
	if err != nil {
		discard(e.dir)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.err = err; err != nil {
		c.forget(e)
	}
	close(e.filling)
	e.filling = nil
	return err
}

// forget needs c.mu.
func (c *cache) forget(e *entry) {
	if c.entries[e.Key] == e {
		delete(c.entries, e.Key)
		c.bytes -= e.Bytes
	}
}

func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	e.used = time.Now()
}

// grow makes space for n more bytes of an entry, both within limit and on the disk.
func (c *cache) grow(e *entry, n, limit int64) error {
	if err := c.disk.Ensure(n); err != nil {
		return err
	}
	for {
		c.mu.Lock()
		short := n - (limit - c.bytes)
		if short <= 0 {
			e.Bytes += n
			c.bytes += n
		}
		c.mu.Unlock()
		if short <= 0 {
			return nil
		}
		if c.evict(short) == 0 {
			return fmt.Errorf("images in use fill the node's cache of %d MiB: raise the setting images.cache", limit>>20)
		}
	}
}

// idleBytes is what evict can free.
func (c *cache) idleBytes() (n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.entries {
		if e.users == 0 {
			n += e.Bytes
		}
	}
	return n
}

// evict removes idle entries, the least recently used first, until it has freed want bytes.
func (c *cache) evict(want int64) (freed int64) {
	for freed < want {
		c.mu.Lock()
		var oldest *entry
		for _, e := range c.entries {
			if e.users == 0 && (oldest == nil || e.used.Before(oldest.used)) {
				oldest = e
			}
		}
		if oldest == nil {
			c.mu.Unlock()
			break
		}
		c.forget(oldest)
		c.mu.Unlock()
		discard(oldest.dir)
		freed += oldest.Bytes
	}
	return freed
}
