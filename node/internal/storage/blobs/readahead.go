package blobs

import (
	"io"
	"sync"
	"time"

	"holdfast/node/internal/lib/bufpool"
	"holdfast/node/internal/lib/share"
)

const (
	// chunksAhead lets one reader keep three servers busy.
	chunksAhead = 4
	// chunksAheadPerNode is for all readers together. A crowd fills the link without reading ahead.
	chunksAheadPerNode = 12
	// abandonedAfter is when a loaded chunk stops counting as one of those. Nothing
	// closes a reader, so this one may be garbage.
	abandonedAfter = 10 * time.Second
)

// earlyChunk is loaded before its reader needs it.
type earlyChunk struct {
	loaded  chan struct{} // closed once the rest is set
	data    []byte
	err     error
	release func()
}

// readParts returns a reader that loads the next chunks while one is consumed, if the node
// has memory to spare for them. loading counts the loads in progress.
func (s *Store) readParts(parts []Part, loading *sync.WaitGroup, load func(Part) ([]byte, error)) io.Reader {
	r := &reader{parts: parts}
	var early []*earlyChunk // for the first of r.parts
	var failure error
	r.load = func(consumed []byte, p Part) (data []byte, _ error) {
		bufpool.Put(consumed)
		if failure != nil {
			return nil, failure
		}
		var current *earlyChunk
		if len(early) > 0 {
			current = early[0]
			early[0] = nil
			early = early[1:]
			current.release()
		}
		for len(early) < min(chunksAhead, len(r.parts)-1) {
			release, err := s.ahead.TryTake(share.Claim{})
			if err != nil {
				break
			}
			part := r.parts[1+len(early)]
			chunk := &earlyChunk{loaded: make(chan struct{}), release: release}
			early = append(early, chunk)
			loading.Go(func() {
				defer close(chunk.loaded)
				chunk.data, chunk.err = load(part)
				time.AfterFunc(abandonedAfter, release)
			})
		}
		if current == nil {
			data, failure = load(p)
			return data, failure
		}
		<-current.loaded
		failure = current.err
		return current.data, failure
	}
	return r
}
