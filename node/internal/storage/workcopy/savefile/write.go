package savefile

import (
	"archive/tar"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
)

var zeros [2 * blockBytes]byte

// writeSegment writes the segment's entries as a part of a tar.
func (p *pass) writeSegment(last bool) error {
	p.buf = p.buf[:0]
	for i := range p.segment.entries {
		e := &p.segment.entries[i]
		if err := p.writeEntry(e); err != nil {
			return err
		}
	}
	if last {
		if _, err := p.Write(zeros[:]); err != nil {
			return err
		}
	}
	return p.endPiece()
}

func (p *pass) writeEntry(e *entry) error {
	h := &tar.Header{Name: e.archiveName, Typeflag: e.kind, Linkname: e.hardLink}
	switch {
	case e.layerPath == "":
		return p.writeHeader(h)
	case e.kind == tar.TypeSymlink:
		target, err := p.readLink(e)
		if err != nil {
			return err
		}
		h.Linkname = target
		fallthrough
	case e.kind == tar.TypeLink || e.kind == tar.TypeFifo:
		p.describe(h, e.stat.metadata())
		return p.writeHeader(h)
	}

	if !p.inMemory { // there every pass reads every file
		if err := p.spend(fileCostBytes); err != nil {
			return err
		}
	}
	fd, err := p.open(int(e.layer), e.layerPath, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	err = p.writeOpenEntry(e, h, fd)
	if errno, ok := err.(unix.Errno); ok {
		err = pathError("read", "/"+e.layerPath, errno)
	}
	if errors.Is(err, blob.ErrChanged) {
		return fmt.Errorf("%.200q: %w", "/"+e.layerPath, err)
	}
	return err
}

// writeOpenEntry writes a regular file or a directory.
func (p *pass) writeOpenEntry(e *entry, h *tar.Header, fd int) error {
	var now unix.Stat_t
	if err := unix.Fstat(fd, &now); err != nil {
		return err
	}
	if now.Ino != e.stat.inode || now.Mode&unix.S_IFMT != e.stat.mode&unix.S_IFMT {
		return blob.ErrChanged
	}
	m := e.stat.metadata()
	if p.options.Format != Format3 {
		var err error
		m.attrs, err = userAttrs(fd)
		switch {
		case errors.Is(err, errTooManyAttrs):
			p.skip(e, "only its extended attributes, which are too large")
			p.segment.incomplete = true
		case err == unix.ENODATA:
			return blob.ErrChanged
		case err != nil:
			return err
		}
	}
	p.describe(h, m)
	if e.kind == tar.TypeDir {
		return p.writeHeader(h)
	}
	h.Size = e.stat.size
	if e.stat.isSparse() {
		return p.writeSparse(h, fd)
	}
	return p.writeFile(h, fd, safetar.Extent{Length: h.Size})
}

// describe adds as much metadata to a header as the format has.
func (p *pass) describe(h *tar.Header, m metadata) {
	if p.options.Format == Format3 {
		h.Mode = int64(m.mode & 0o1777)
		if h.Typeflag == tar.TypeReg {
			h.ModTime = time.Unix(m.modTime.Unix(), 0)
		}
		return
	}
	if !p.options.Owners {
		m.uid, m.gid = 0, 0
	}
	m.addTo(h)
}

func (p *pass) readLink(e *entry) (string, error) {
	dir, err := p.open(int(e.layer), path.Dir(e.layerPath), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return "", err
	}
	defer unix.Close(dir)
	var target [unix.PathMax]byte
	n, err := unix.Readlinkat(dir, e.file, target[:])
	if err == unix.EINVAL { // it is no longer a link
		err = unix.ENOENT
	}
	return string(target[:max(n, 0)]), pathError("readlink", "/"+e.layerPath, err)
}

// writeHeader uses a tar.Writer for one header, so that content can bypass it.
func (p *pass) writeHeader(h *tar.Header) error { return tar.NewWriter(p).WriteHeader(h) }

func (p *pass) writeFile(h *tar.Header, fd int, content safetar.Extent) error {
	if err := p.writeHeader(h); err != nil {
		return err
	}
	return p.writeContent(fd, content)
}

// writeContent reads parts of a file straight into pieces, and pads them to a whole block.
func (p *pass) writeContent(fd int, extents ...safetar.Extent) error {
	var total int64
	for _, e := range extents {
		total += e.Length
		for offset, end := e.Offset, e.Offset+e.Length; offset < end; {
			n, err := unix.Pread(fd, p.space(end-offset), offset)
			if err == unix.EINTR {
				continue
			}
			if err != nil {
				return err
			}
			if n == 0 {
				return blob.ErrChanged // it has shrunk
			}
			if n == blob.MaxChunkBytes && p.unfrozen && !p.segment.unsettled && !p.stillSettled(fd) {
				return blob.ErrChanged // storing the rest would probably be in vain
			}
			offset += int64(n)
			if err := p.filled(n); err != nil {
				return err
			}
		}
	}
	_, err := p.Write(zeros[:padding(total)])
	return err
}

// padding is what fills the last block of a tar entry of this size.
func padding(size int64) int64 { return -size & (blockBytes - 1) }

// Write adds bytes to the segment.
func (p *pass) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := copy(p.space(int64(len(rest))), rest)
		rest = rest[n:]
		if err := p.filled(n); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// space returns up to want unused bytes of the current piece.
func (p *pass) space(want int64) []byte {
	n := int(min(want, int64(blob.MaxChunkBytes-len(p.buf))))
	p.buf = slices.Grow(p.buf, n)
	return p.buf[len(p.buf):][:n]
}

// filled adds n bytes of the space to the current piece.
func (p *pass) filled(n int) error {
	p.buf = p.buf[:len(p.buf)+n]
	if len(p.buf) < blob.MaxChunkBytes {
		return nil
	}
	return p.endPiece()
}
