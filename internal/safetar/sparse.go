package safetar

import (
	"archive/tar"
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A file with holes is written in GNU tar's sparse format 0.1.

// MaxExtents keeps a file's map within the 1 MiB that tar.Reader accepts.
const MaxExtents = 30_000

// FindExtents returns the ranges of an open file that are not holes. To stay within limit
// extents it closes the smallest holes, and returns their size as filledBytes.
func FindExtents(fd int, size int64, limit int) (extents []Extent, filledBytes int64, err error) {
	list := extentList{minHole: 1}
	for offset := int64(0); offset < size; {
		start, end, err := nextData(fd, offset, size)
		if err != nil {
			return nil, 0, err
		}
		if start >= size {
			break
		}
		list.add(Extent{start, min(end, size) - start})
		list.shorten(limit)
		offset = end
	}
	return list.extents, list.filledBytes, nil
}

// extentList joins extents that lie less than minHole apart.
type extentList struct {
	extents     []Extent
	minHole     int64
	filledBytes int64 // of the holes that it has closed
}

func (l *extentList) add(e Extent) {
	if len(l.extents) > 0 {
		last := &l.extents[len(l.extents)-1]
		if hole := e.Offset - last.Offset - last.Length; hole < l.minHole {
			l.filledBytes += hole
			last.Length += hole + e.Length
			return
		}
	}
	l.extents = append(l.extents, e)
}

// shorten closes the smallest holes until at most limit extents are left.
func (l *extentList) shorten(limit int) {
	for len(l.extents) > limit {
		all := l.extents
		l.extents = l.extents[:0]
		l.minHole *= 2
		for _, e := range all {
			l.add(e)
		}
	}
}

// SparseHeader encodes the header of a file of h.Size bytes that has only these extents.
// Their content must follow it, padded to a whole block.
func SparseHeader(h tar.Header, extents []Extent) ([]byte, error) {
	size := h.Size
	var spans []string
	h.Size = 0
	for _, e := range append(slices.Clip(extents), Extent{size, 0}) { // GNU tar takes the size from the last
		h.Size += e.Length
		spans = append(spans, fmt.Sprintf("%d,%d", e.Offset, e.Length))
	}

	// tar.Writer drops the records of sparse files, so they get their names afterwards.
	// It sorts records, which puts these first and in the order that GNU tar needs.
	standIns := []string{"GNU.spars1.", "GNU.spars2.", "GNU.spars3."}
	records := map[string]string{
		standIns[0] + "size":      strconv.FormatInt(size, 10),
		standIns[1] + "numblocks": strconv.Itoa(len(spans)),
		standIns[2] + "map":       strings.Join(spans, ","),
	}
	maps.Copy(records, h.PAXRecords)
	h.PAXRecords = records
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(&h); err != nil {
		return nil, err
	}
	encoded := header.Bytes()[blockBytes:]
	for _, standIn := range standIns {
		copy(encoded[bytes.Index(encoded, []byte(standIn)):], "GNU.sparse.")
	}
	return header.Bytes(), nil
}
