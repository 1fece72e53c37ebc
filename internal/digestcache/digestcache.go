// Package digestcache remembers the chunks of large inputs by the metadata of their files,
// as git's index does. Several processes may use one directory. Whatever goes wrong with it
// only costs the time to read an input again, so nothing here returns an error.
package digestcache

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"holdfast/client/blob"
)

const (
	// minBytes is the least input that is worth an entry.
	minBytes = 1 << 20
	// settleTime is longer than a tick of the coarsest file system clock, that of FAT. A file
	// that changed more recently could change again and keep its times.
	settleTime = 2100 * time.Millisecond
	// maxCacheBytes holds some thousand entries, or those of 1 TB of inputs.
	maxCacheBytes = 32 << 20
	blockBytes    = 4096
)

// Cache is the directory of the entries. The empty one remembers nothing.
type Cache string

type entry struct {
	Digest string       `json:"digest"` // of Chunks, to notice damage
	Chunks []blob.Chunk `json:"chunks"`
}

func (c Cache) covers(o blob.Outline) bool { return c != "" && o.Stamp != "" && o.Size >= minBytes }

const suffix = ".chunks"

func (c Cache) path(o blob.Outline) string { return filepath.Join(string(c), o.Stamp+suffix) }

// Get returns the chunks of a source, or nil.
func (c Cache) Get(o blob.Outline) []blob.Chunk {
	if !c.covers(o) {
		return nil
	}
	var e entry
	text, err := os.ReadFile(c.path(o))
	if err != nil || json.Unmarshal(text, &e) != nil {
		return nil
	}
	if digest, size := blob.Sum(e.Chunks); digest != e.Digest || size != o.Size {
		return nil
	}
	return e.Chunks
}

// Put remembers the chunks of a source that was surveyed, and then read, from a moment on.
// It reports whether it made an entry.
func (c Cache) Put(o blob.Outline, readAt time.Time, chunks []blob.Chunk) bool {
	if !c.covers(o) || readAt.Sub(o.ChangedAt) < settleTime {
		return false
	}
	digest, _ := blob.Sum(chunks)
	text, _ := json.Marshal(entry{digest, chunks}) // only strings and numbers
	err := os.MkdirAll(string(c), 0o700)
	if err == nil {
		err = os.WriteFile(c.path(o), text, 0o600) // Get refuses a partial one
	}
	return err == nil
}

// Forget drops a source's entry.
func (c Cache) Forget(o blob.Outline) {
	if c.covers(o) {
		_ = os.Remove(c.path(o))
	}
}

// Trim removes the oldest entries beyond the cache's size.
func (c Cache) Trim() {
	names, _ := os.ReadDir(string(c))
	var files []fs.FileInfo
	for _, name := range names {
		if info, err := name.Info(); err == nil && filepath.Ext(info.Name()) == suffix {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for _, f := range files {
		total += max(f.Size(), blockBytes)
		if total > maxCacheBytes {
			_ = os.Remove(filepath.Join(string(c), f.Name()))
		}
	}
}
