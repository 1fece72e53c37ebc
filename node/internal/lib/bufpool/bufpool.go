// Package bufpool reuses large buffers, such as those of chunks. A new one costs more CPU time
// than its encryption: it is cleared, its pages fault, and it starts a garbage collection.
//
// A buffer has one owner at a time, and Put is optional. Buffers are not cleared, so the
// spare capacity of one may hold another tenant's data.
//
// The package has no goroutines and no locks.
package bufpool

import (
	"math/bits"
	"sync"
)

// minBytes is the capacity of the smallest buffer that is worth keeping.
const minBytes = 4 << 10

// pools keep the sizes apart, so that a small chunk never occupies a large buffer.
// pools[i] has capacities above 1<<(i-1) and up to 1<<i.
var pools [bits.UintSize]sync.Pool

func classOf(size int) int { return bits.Len(uint(size - 1)) }

// Get returns an empty buffer with a capacity of at least size, and less than twice that.
func Get(size int) []byte {
	if size < minBytes {
		return make([]byte, 0, size)
	}
	class := classOf(size)
	buf, _ := pools[class].Get().(*[]byte)
	if buf == nil || cap(*buf) < size {
		return make([]byte, 0, 1<<class)
	}
	return (*buf)[:0]
}

// Put takes a buffer of any origin. Nothing may use it afterwards, up to its capacity.
func Put(buf []byte) {
	if cap(buf) >= minBytes {
		pools[classOf(cap(buf))].Put(&buf)
	}
}
