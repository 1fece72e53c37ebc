package blob

import (
	"archive/tar"
	"fmt"
	"io"
	"os"

	"holdfast/internal/safetar"
)

const pageBytes = 4096

// planHoles decides how to store a file that takes less space than its size. It returns
// the extents to store, or nil to store the file in full.
func (p *packer) planHoles(h *tar.Header, f *os.File) ([]safetar.Extent, error) {
	if !p.Sparse {
		if p.takeSpare(h.Size) {
			return nil, nil
		}
		return nil, safetar.Refuse(h.Name, "a sparse file of %d bytes: %w", h.Size, ErrDoesNotFit)
	}
	extents, _, err := safetar.FindExtents(int(f.Fd()), h.Size, safetar.MaxExtents)
	if err != nil {
		return nil, fmt.Errorf("find the holes of %q: %w", h.Name, err)
	}
	extents = append([]safetar.Extent{}, extents...) // not nil, even if the file is one hole
	if p.Portable && p.takeSpare(h.Size-allocatedBytes(h, extents)) {
		return nil, nil
	}
	return extents, nil
}

// writeSparse bypasses p.tar, which cannot write a sparse file.
func (p *packer) writeSparse(h *tar.Header, f *os.File, extents []safetar.Extent) error {
	header, err := safetar.SparseHeader(*h, extents)
	if err != nil {
		return err
	}
	if err := p.tar.Flush(); err != nil {
		return err
	}
	if _, err := p.out.Write(header); err != nil {
		return err
	}
	var total int64
	for _, e := range extents {
		if err := p.copyExtent(p.out, h.Name, f, e); err != nil {
			return err
		}
		total += e.Length
	}
	_, err = p.out.Write(make([]byte, -total&(tarBlockBytes-1)))
	return err
}

func (p *packer) copyExtent(to io.Writer, name string, f *os.File, e safetar.Extent) error {
	n, err := copyBuffered(to, io.NewSectionReader(f, e.Offset, e.Length))
	if err == nil && n < e.Length {
		return fmt.Errorf("%q: %w", name, ErrChanged)
	}
	return err
}

// allocatedBytes is how much of a file lies in the pages that its extents touch. Without
// extents that is all of it.
func allocatedBytes(h *tar.Header, extents []safetar.Extent) (n int64) {
	if extents == nil {
		return h.Size
	}
	var counted int64 // the offset up to which n is complete
	for _, e := range extents {
		if e.Length == 0 {
			continue
		}
		start := max(e.Offset&^(pageBytes-1), counted)
		end := e.Offset + e.Length
		counted = end + min(-end&(pageBytes-1), h.Size-end)
		n += counted - start
	}
	return n
}
