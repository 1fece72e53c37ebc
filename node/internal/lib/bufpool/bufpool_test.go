package bufpool

import "testing"

func TestBufferFitsItsSizeWhateverWasPutBack(t *testing.T) {
	sizes := []int{0, 1, minBytes - 1, minBytes, minBytes + 1, 1 << 20, 1<<20 + 1, 3 << 20, 4_000_000, 4 << 20}
	for _, putBack := range sizes {
		for _, size := range sizes {
			Put(make([]byte, putBack))
			buf := Get(size)
			if len(buf) != 0 || cap(buf) < size || cap(buf) >= max(2*size, 1) {
				t.Errorf("after a buffer of %d bytes, one for %d has length %d and capacity %d", putBack, size, len(buf), cap(buf))
			}
		}
	}
}

// A chunk that was decoded from a response begins a few bytes into its buffer.
func TestRestOfABufferIsReused(t *testing.T) {
	const size, header = 4_000_000, 5
	for range 100 { // a sync.Pool may drop any buffer
		rest := Get(size)[header:size]
		Put(rest)
		if again := Get(size)[:1]; &again[0] == &rest[0] {
			return
		}
	}
	t.Error("every buffer was new")
}
