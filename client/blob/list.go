package blob

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
)

// List is Scan for a process that reads many sources at once: it uses one CPU, and keeps
// no content in memory. Before it hashes some bytes it calls pace, which may wait or fail.
func List(src Source, pace func(bytes int) error) ([]Chunk, error) {
	l := &lister{pace: pace, hash: sha256.New()}
	if err := src(l); err != nil {
		return nil, err
	}
	if err := l.cut(); err != nil {
		return nil, err
	}
	if len(l.chunks) == 0 {
		return []Chunk{ChunkOf(nil)}, nil
	}
	return l.chunks, nil
}

// cutter is a writer that can be told where a chunk ends.
type cutter interface{ cut() error }

// lister cuts at the same places as a splitter.
type lister struct {
	pace   func(bytes int) error
	chunks []Chunk
	hash   hash.Hash // of the current chunk
	size   int
}

func (l *lister) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n := min(len(p)-written, MaxChunkBytes-l.size)
		if err := l.pace(n); err != nil {
			return written, err
		}
		l.hash.Write(p[written : written+n])
		written += n
		l.size += n
		if l.size == MaxChunkBytes {
			err = l.cut()
		}
	}
	return written, err
}

func (l *lister) cut() error {
	if l.size == 0 {
		return nil
	}
	if len(l.chunks) == MaxChunks {
		return ErrTooLarge
	}
	l.chunks = append(l.chunks, Chunk{hex.EncodeToString(l.hash.Sum(nil)), int64(l.size)})
	l.hash.Reset()
	l.size = 0
	return nil
}
