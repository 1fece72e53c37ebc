package blob

import (
	"hash/crc32"
	"math/bits"
)

// Segments is the average size of the runs of entries into which a save's tar is cut. Whoever
// cuts the same files by this rule gets the same chunks, so that those are stored only once.
type Segments int64

// SegmentsFor returns the rule for files of a total size. Segments grow with it, to keep a save within MaxChunks.
func SegmentsFor(totalBytes int64) Segments {
	const minBytes, maxSegments = 1 << 20, 4096
	return minBytes << bits.Len64(uint64(totalBytes/(minBytes*maxSegments)))
}

// StartsAt reports whether a chunk ends before an entry. A large file is not stored again for its neighbours' sake.
func (s Segments) StartsAt(size int64) bool { return size >= int64(s) }

// EndsAfter reports whether a chunk ends after an entry.
func (s Segments) EndsAfter(name string, size int64) bool {
	return int64(crc32.ChecksumIEEE([]byte(name)))%int64(s) < size+tarBlockBytes
}
