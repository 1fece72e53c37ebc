package savefile

import (
	"archive/tar"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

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
	_, filledBytes, _ := safetar.FindExtents(fd, e.stat.size, p.options.maxExtents) // likewise
	if filledBytes > p.options.FillBytes-p.filledBytes {
		return false
	}
	p.filledBytes += filledBytes
	return true
}

func (p *pass) writeSparse(h *tar.Header, fd int) error {
	extents, filledBytes, err := safetar.FindExtents(fd, h.Size, p.options.maxExtents)
	if err != nil {
		return err
	}
	if filledBytes > p.options.FillBytes {
		return blob.ErrChanged // since affordsHoles
	}
	header, err := safetar.SparseHeader(*h, extents)
	if err != nil {
		return err
	}
	if _, err := p.Write(header); err != nil {
		return err
	}
	return p.writeContent(fd, extents...)
}
