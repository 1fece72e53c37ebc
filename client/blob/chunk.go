package blob

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// MaxChunkBytes lets an encrypted chunk fit in one message between nodes.
	MaxChunkBytes = 4_000_000
	// MaxChunks lets the digests of a blob's chunks fit in one Raft entry.
	MaxChunks = 15_000

	parallelChunks = 3 // overlaps reading, the network and fsync; each costs a server up to 25 MB
)

// Errors about a source.
var (
	ErrChanged  = errors.New("the content changed while it was being sent: try again")
	ErrTooLarge = fmt.Errorf("the content needs more than %d chunks of up to 4 MB: split it", MaxChunks)
)

// Chunk identifies a piece of a blob.
type Chunk struct {
	Digest string `json:"digest" doc:"SHA-256 of the chunk, in lower-case hex"`
	Size   int64  `json:"size"`
}

// ChunkOf returns the digest and size of data.
func ChunkOf(data []byte) Chunk {
	sum := sha256.Sum256(data)
	return Chunk{hex.EncodeToString(sum[:]), int64(len(data))}
}

// Sum returns the digest and size of the blob made of chunks. A single chunk is
// its own blob. A list uses another hash function, so no chunk can pose as one.
func Sum(chunks []Chunk) (digest string, size int64) {
	if len(chunks) == 1 {
		return chunks[0].Digest, chunks[0].Size
	}
	h := sha512.New512_256()
	for _, c := range chunks {
		h.Write([]byte(c.Digest))
		size += c.Size
	}
	return hex.EncodeToString(h.Sum(nil)), size
}

// Source writes a blob's content. An upload calls it once to hash the content, and
// again if some of it must be sent.
type Source func(io.Writer) error

// Bytes returns a Source for data.
func Bytes(data []byte) Source { return Section(bytes.NewReader(data), 0, int64(len(data))) }

// Section returns a Source for a part of r.
func Section(r io.ReaderAt, offset, size int64) Source {
	return func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(r, offset, size))
		return err
	}
}

// splitter cuts what is written to it into chunks.
type splitter struct {
	buf   []byte
	count int
	// emit takes a chunk and returns the buffer for the next, which may be the same.
	emit func(data []byte) (next []byte, err error)
}

func (s *splitter) Write(p []byte) (int, error) {
	for done := 0; done < len(p); {
		n := copy(s.space(), p[done:])
		done += n
		if err := s.filled(n); err != nil {
			return done, err
		}
	}
	return len(p), nil
}

// ReadFrom lets io.Copy read straight into the chunk.
func (s *splitter) ReadFrom(r io.Reader) (total int64, err error) {
	for err == nil {
		var n int
		n, err = r.Read(s.space())
		total += int64(n)
		if failed := s.filled(n); failed != nil {
			return total, failed
		}
	}
	if err == io.EOF {
		err = nil
	}
	return total, err
}

// space returns the unused part of the buffer. It starts small, as most blobs are.
func (s *splitter) space() []byte {
	if len(s.buf) == cap(s.buf) {
		s.buf = append(make([]byte, 0, min(max(16*len(s.buf), 16<<10), MaxChunkBytes)), s.buf...)
	}
	return s.buf[len(s.buf):cap(s.buf)]
}

func (s *splitter) filled(n int) error {
	if s.buf = s.buf[:len(s.buf)+n]; len(s.buf) < MaxChunkBytes {
		return nil
	}
	return s.cut()
}

func (s *splitter) cut() error {
	if len(s.buf) == 0 {
		return nil
	}
	data := s.buf
	s.buf = s.buf[:0]
	if s.count++; s.count > MaxChunks {
		return ErrTooLarge
	}
	next, err := s.emit(data)
	s.buf = next[:0]
	return err
}

func (s *splitter) split(src Source) error {
	if err := src(s); err != nil {
		return err
	}
	if s.count == 0 {
		_, err := s.emit(s.buf)
		return err
	}
	return s.cut()
}

// Split calls emit with each chunk of src, at least once. The data is valid only
// during the call.
func Split(src Source, emit func(data []byte) error) error {
	s := splitter{emit: func(data []byte) ([]byte, error) { return data, emit(data) }}
	return s.split(src)
}

// splitConcurrently is Split where visit may return work on the data, which then
// runs beside that on other chunks. The data is valid until the work has ended.
func splitConcurrently(ctx context.Context, src Source, visit func(data []byte) (work func(context.Context) error, err error)) error {
	group, ctx := errgroup.WithContext(ctx)
	free := make(chan []byte, parallelChunks)
	for range parallelChunks {
		free <- nil
	}
	s := splitter{emit: func(data []byte) ([]byte, error) {
		work, err := visit(data)
		if work == nil {
			return data, cmp.Or(err, ctx.Err())
		}
		next := <-free
		group.Go(func() error {
			err := work(ctx)
			if err != nil {
				data = nil // an abandoned request may still read it
			}
			free <- data
			return err
		})
		return next, ctx.Err()
	}}
	err := s.split(src)
	return cmp.Or(group.Wait(), err)
}

// Scan lists the chunks of src. progress, if not nil, gets the size of each.
func Scan(ctx context.Context, src Source, progress func(int64)) (chunks []Chunk, err error) {
	var results []*Chunk
	err = splitConcurrently(ctx, src, func(data []byte) (func(context.Context) error, error) {
		result := new(Chunk)
		if results = append(results, result); progress != nil {
			progress(int64(len(data)))
		}
		return func(context.Context) error { *result = ChunkOf(data); return nil }, nil
	})
	for _, result := range results {
		chunks = append(chunks, *result)
	}
	return chunks, err
}

// Send reads a scanned source again and calls put, concurrently, for the chunks
// whose digests it finds in missing and removes from it. The receiver must verify
// them, since the source may have changed. The data is valid only during the call.
func Send(ctx context.Context, src Source, chunks []Chunk, missing map[string]bool, put func(context.Context, Chunk, []byte) error) error {
	if !slices.ContainsFunc(chunks, func(c Chunk) bool { return missing[c.Digest] }) {
		return nil
	}
	err := splitConcurrently(ctx, src, func(data []byte) (func(context.Context) error, error) {
		if len(chunks) == 0 || chunks[0].Size != int64(len(data)) {
			return nil, ErrChanged
		}
		c := chunks[0]
		if chunks = chunks[1:]; !missing[c.Digest] {
			return nil, nil
		}
		delete(missing, c.Digest)
		return func(ctx context.Context) error { return put(ctx, c, data) }, nil
	})
	if err == nil && len(chunks) > 0 {
		return ErrChanged
	}
	return err
}
