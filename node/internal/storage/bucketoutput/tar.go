package bucketoutput

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"sync"

	"holdfast/internal/safetar"
	"holdfast/internal/stall"
)

// This file serves a result as the tar that the cluster's store would have had. So every
// client can read it, without a key or a route to the bucket.

const (
	// Of a window of entries, the small objects are read side by side.
	windowEntries    = 16
	smallObjectBytes = 128 << 10
)

// Headers visits the entries of the tar without reading an object.
func (r *Result) Headers(ctx context.Context, visit func(*tar.Header) error) error {
	record, err := r.openRecord(ctx)
	if err != nil {
		return err
	}
	for e, err := range entriesOf(record, r.url()) {
		if err == nil {
			err = visit(e.header())
		}
		if err != nil {
			return err
		}
	}
	return safetar.NewReader(record).Each(visit)
}

// WithEntry calls read with a tar that has an entry of the whole one, and with its number there. Both count from 1.
func (r *Result) WithEntry(ctx context.Context, number int, read func(archive io.Reader, number int) error) error {
	record, err := r.openRecord(ctx)
	if err != nil {
		return err
	}
	for e, err := range entriesOf(record, r.url()) {
		if err != nil {
			return err
		}
		if number > 1 {
			number--
			continue
		}
		header, err := e.encodedHeader()
		if err != nil {
			return err
		}
		d, err := r.openDirectory(r.url())
		if err != nil {
			return err
		}
		return r.withContent(ctx, d, e, 0, func(content io.Reader) error {
			return read(io.MultiReader(bytes.NewReader(header), content), 1)
		})
	}
	return read(record, number)
}

// withContent calls read with an entry's content from an offset.
func (r *Result) withContent(ctx context.Context, d *directory, e entry, offset int64, read func(io.Reader) error) error {
	if offset >= e.Size {
		return read(bytes.NewReader(nil))
	}
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	body, err := d.bucket.GetUnchanged(ctx, d.prefix+e.Name, e.ETag, offset)
	if err != nil {
		return r.problem(e.Name, stall.Explain(ctx, err))
	}
	defer body.Close()
	return read(io.LimitReader(stall.Reader(ctx, body), e.Size-offset))
}

// piece is an entry of which something is left to write.
type piece struct {
	entry
	header []byte
	skip   int64 // of its header, content and padding

	small []byte // its content from the start, if that has been read
	err   error
}

// WriteTar writes the tar from an offset. From the start, it first verifies all objects. It writes
// nothing of an entry whose object it cannot open, so a client that resumes there learns why.
func (r *Result) WriteTar(ctx context.Context, w io.Writer, offset int64) error {
	if offset == 0 {
		if err := new(Verifier).Verify(ctx, r); err != nil {
			return err
		}
	}
	d, err := r.openDirectory(r.url())
	if err != nil {
		return err
	}
	record, err := r.openRecord(ctx)
	if err != nil {
		return err
	}
	var window []*piece
	for e, err := range entriesOf(record, r.url()) {
		p := &piece{entry: e, skip: offset}
		if err == nil {
			p.header, err = e.encodedHeader()
		}
		if err != nil {
			return err
		}
		size := int64(len(p.header)+len(padding(e.Size))) + e.Size
		if offset < size {
			window = append(window, p)
		}
		offset = max(0, offset-size)
		if len(window) == windowEntries {
			if err := r.writeWindow(ctx, w, d, window); err != nil {
				return err
			}
			window = nil
		}
	}
	if err := r.writeWindow(ctx, w, d, window); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, record, offset); err != nil && err != io.EOF {
		return err
	}
	_, err = io.Copy(w, record)
	return err
}

func (r *Result) writeWindow(ctx context.Context, w io.Writer, d *directory, window []*piece) error {
	var reading sync.WaitGroup
	for _, p := range window {
		if p.Size == 0 || p.Size > smallObjectBytes {
			continue
		}
		reading.Go(func() {
			p.small = make([]byte, p.Size)
			p.err = r.withContent(ctx, d, p.entry, 0, func(content io.Reader) error {
				_, err := io.ReadFull(content, p.small)
				return r.problem(p.Name, err)
			})
		})
	}
	reading.Wait()
	for _, p := range window {
		if err := r.writePiece(ctx, w, d, p); err != nil {
			return err
		}
	}
	return nil
}

func (r *Result) writePiece(ctx context.Context, w io.Writer, d *directory, p *piece) error {
	inHeader := min(p.skip, int64(len(p.header)))
	inContent := min(p.skip-inHeader, p.Size)
	inPadding := p.skip - inHeader - inContent
	write := func(content io.Reader) error {
		if _, err := w.Write(p.header[inHeader:]); err != nil {
			return err
		}
		if _, err := io.CopyN(w, content, p.Size-inContent); err != nil {
			return r.problem(p.Name, err)
		}
		_, err := w.Write(padding(p.Size)[inPadding:])
		return err
	}
	switch {
	case p.err != nil:
		return p.err
	case p.small != nil:
		return write(bytes.NewReader(p.small[inContent:]))
	}
	return r.withContent(ctx, d, p.entry, inContent, write)
}
