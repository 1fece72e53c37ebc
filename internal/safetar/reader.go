package safetar

import (
	"archive/tar"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	blockBytes = 512
	copyBytes  = 256 << 10
)

// Reader reads a tar of at most MaxEntries entries. It leaves their names to the caller.
type Reader struct {
	source  io.Reader
	archive *tar.Reader
	entries int
	buf     []byte
}

// NewReader reads an uncompressed tar.
func NewReader(r io.Reader) *Reader {
	return &Reader{source: r, archive: tar.NewReader(r)}
}

// Each visits the entries, and then reads the source to its end, where it may verify a
// digest. A sparse file has the type of a regular one.
func (r *Reader) Each(visit func(*tar.Header) error) error {
	for {
		h, err := r.archive.Next()
		switch {
		case err == io.EOF:
			_, err = io.Copy(io.Discard, r.source)
			return err
		case r.entries == 0 && (err == tar.ErrHeader || err == io.ErrUnexpectedEOF):
			return fmt.Errorf("not an uncompressed tar archive: %w", err)
		case err != nil:
			return fmt.Errorf("read the tar archive: %w", err)
		case h.Typeflag == tar.TypeXGlobalHeader: // written by git archive
			continue
		case r.entries == MaxEntries:
			return Refuse(h.Name, "there are more than %d entries", MaxEntries)
		case h.Typeflag == tar.TypeGNUSparse: // tar.Reader fills the holes
			h.Typeflag = tar.TypeReg
		}
		r.entries++
		if err := visit(h); err != nil {
			return err
		}
	}
}

// Extent is a range of a file that is not a hole.
type Extent struct{ Offset, Length int64 }

// Extents returns the map of a file in GNU tar's sparse format 0.1, or nil for any other entry.
func Extents(h *tar.Header) (extents []Extent) {
	records := h.PAXRecords
	sparseMap := records["GNU.sparse.map"]
	// With this record, and no version, tar.Reader has validated the map against the size.
	if h.Typeflag != tar.TypeReg || sparseMap == "" || records["GNU.sparse.major"]+records["GNU.sparse.minor"] != "" {
		return nil
	}
	for fields := strings.Split(sparseMap, ","); len(fields) >= 2; fields = fields[2:] {
		offset, offsetErr := strconv.ParseInt(fields[0], 10, 64)
		length, lengthErr := strconv.ParseInt(fields[1], 10, 64)
		if offsetErr != nil || lengthErr != nil || offset < 0 || length < 0 || length > h.Size-offset {
			return nil
		}
		extents = append(extents, Extent{offset, length})
	}
	return extents
}

// StoredBytes is what an entry counts against a limit, if CopyTo gets the same extents.
func StoredBytes(h *tar.Header, extents []Extent) (n int64) {
	if extents == nil {
		return h.Size
	}
	for _, e := range extents {
		if e.Length > 0 {
			n += max(e.Length, blockBytes) // a single byte takes a block of the disk
		}
	}
	return min(max(n, 0), h.Size)
}

// File is a new, empty file, such as an *os.File.
type File interface {
	io.WriterAt
	Truncate(size int64) error
}

// CopyTo writes the content of h, the current entry. With its Extents it keeps the holes,
// and with nil it fills them.
func (r *Reader) CopyTo(f File, h *tar.Header, extents []Extent) error {
	if extents == nil {
		return r.copyExtent(f, r.archive, Extent{0, h.Size})
	}
	if err := f.Truncate(h.Size); err != nil {
		return err
	}
	// This reads past tar.Reader, which would deliver every byte of the holes.
	var total int64
	for _, e := range extents {
		if err := r.copyExtent(f, r.source, e); err != nil {
			return err
		}
		total += e.Length
	}
	r.archive = tar.NewReader(r.source)
	padding := -total & (blockBytes - 1)
	_, err := io.ReadFull(r.source, r.buffer(padding))
	return err
}

// buffer returns the first n bytes of buf. That grows as needed, because most archives are small.
func (r *Reader) buffer(n int64) []byte {
	if have := int64(len(r.buf)); have < n {
		r.buf = make([]byte, min(max(n, 2*have), copyBytes))
	}
	return r.buf[:n]
}

func (r *Reader) copyExtent(f File, from io.Reader, e Extent) error {
	for done := int64(0); done < e.Length; {
		n, err := io.ReadFull(from, r.buffer(min(e.Length-done, copyBytes)))
		if err == io.EOF {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		if _, err := f.WriteAt(r.buf[:n], e.Offset+done); err != nil {
			return err
		}
		done += int64(n)
	}
	return nil
}
