package savefile

import (
	"archive/tar"
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
)

// A file with holes is saved in GNU tar's sparse format 0.1.

// maxExtents keeps a file's map within the 1 MiB that tar.Reader accepts.
const maxExtents = 30_000

// extent is a range of a file that is not a hole.
type extent struct{ start, end int64 }

// extentList joins extents that lie less than minHole apart.
type extentList struct {
	extents     []extent
	minHole     int64
	filledBytes int64 // of the holes that it has closed
}

func (l *extentList) add(e extent) {
	last := len(l.extents) - 1
	if last < 0 || e.start-l.extents[last].end >= l.minHole {
		l.extents = append(l.extents, e)
		return
	}
	l.filledBytes += e.start - l.extents[last].end
	l.extents[last].end = e.end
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

// findExtents returns at most limit extents of a file.
func findExtents(fd int, size int64, limit int) (extentList, error) {
	list := extentList{minHole: 1}
	for offset := int64(0); offset < size; {
		start, err := unix.Seek(fd, offset, unix.SEEK_DATA)
		if err == nil {
			offset, err = unix.Seek(fd, start, unix.SEEK_HOLE)
		}
		if err == unix.ENXIO || err == nil && start >= size {
			break
		}
		if err != nil {
			return extentList{}, err
		}
		list.add(extent{start, min(offset, size)})
		list.shorten(limit)
	}
	return list, nil
}

// affordsHoles reports whether the save can hold the holes of a file that it must fill.
func (p *pass) affordsHoles(e *entry) bool {
	if !e.stat.isSparse() || e.stat.blocks*blockBytes/pageBytes <= int64(p.options.maxExtents) {
		return true
	}
	fd, err := p.open(int(e.layer), e.layerPath, unix.O_RDONLY)
	if err != nil {
		return true // writeEntry reports it
	}
	defer unix.Close(fd)
	list, _ := findExtents(fd, e.stat.size, p.options.maxExtents) // likewise
	if list.filledBytes > p.options.FillBytes-p.filledBytes {
		return false
	}
	p.filledBytes += list.filledBytes
	return true
}

func (p *pass) writeSparse(h *tar.Header, fd int) error {
	size := h.Size
	list, err := findExtents(fd, size, p.options.maxExtents)
	if err != nil {
		return err
	}
	if list.filledBytes > p.options.FillBytes {
		return blob.ErrChanged // since affordsHoles
	}
	var spans []string
	h.Size = 0
	for _, e := range append(list.extents, extent{size, size}) { // GNU tar takes the size from the last
		h.Size += e.end - e.start
		spans = append(spans, fmt.Sprintf("%d,%d", e.start, e.end-e.start))
	}

	// tar.Writer drops the records of sparse files, so they get their names afterwards.
	// It sorts records, which puts these first and in the order that GNU tar needs.
	standIns := []string{"GNU.spars1.", "GNU.spars2.", "GNU.spars3."}
	if h.PAXRecords == nil {
		h.PAXRecords = map[string]string{}
	}
	h.PAXRecords[standIns[0]+"size"] = strconv.FormatInt(size, 10)
	h.PAXRecords[standIns[1]+"numblocks"] = strconv.Itoa(len(spans))
	h.PAXRecords[standIns[2]+"map"] = strings.Join(spans, ",")
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return err
	}
	records := header.Bytes()[blockBytes:]
	for _, standIn := range standIns {
		copy(records[bytes.Index(records, []byte(standIn)):], "GNU.sparse.")
	}
	if _, err := p.Write(header.Bytes()); err != nil {
		return err
	}
	return p.writeContent(fd, list.extents...)
}
