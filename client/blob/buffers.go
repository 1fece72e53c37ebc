package blob

import (
	"io"
	"sync"
)

const copyBytes = 256 << 10

// copyBuffers spares the collector: a task with small files would otherwise allocate a megabyte for them.
var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// copyBuffered is io.Copy with a larger buffer.
func copyBuffered(w io.Writer, r io.Reader) (int64, error) {
	buf := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buf)
	return io.CopyBuffer(w, r, buf[:])
}
