package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
)

// windowBytes is how much of a snapshot is looked at at once: enough for a
// thousand tasks, and still in the processor's own cache when the checksums
// come to it.
const windowBytes = 128 << 10

// frameReader reads records and checks what frameWriter promised. It hands out
// records where they lie in its window, and gives the checksums whole windows:
// with a copy and four small writes for each record, a million tasks took 90 ms
// more.
type frameReader struct {
	r      io.Reader
	window []byte // what was read; grows to the longest record
	at     int    // of the next record in it
	summed int    // up to here it is in the checksums
	crc    uint32
	sum    hash.Hash // nil for a full snapshot

	kind   byte
	last   section
	counts sectionCounts
}

// errNotSnapshot is wrapped by what newFrameReader refuses.
var errNotSnapshot = errors.New("not a snapshot of this program")

func newFrameReader(r io.Reader) (*frameReader, error) {
	f := &frameReader{r: r, window: make([]byte, 0, windowBytes)}
	head, err := f.peek(len(snapshotMagic) + 2)
	if err != nil {
		return nil, fmt.Errorf("%w: header: %w", errNotSnapshot, err)
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: it begins with %q", errNotSnapshot, head[:len(snapshotMagic)])
	}
	if v := head[len(snapshotMagic)]; v != snapshotVersion {
		return nil, &newerError{fmt.Sprintf("snapshot format %d", v)}
	}
	f.kind = head[len(snapshotMagic)+1]
	if f.kind != kindFull && f.kind != kindPortable {
		return nil, &newerError{fmt.Sprintf("snapshot kind %q", f.kind)}
	}
	if f.kind == kindPortable {
		// A full one comes out of a store that has authenticated every byte, and a
		// node waits for it at its start: the hash would take a tenth of the time.
		f.sum = sha256.New()
	}
	f.crc = crc32.Update(0, castagnoli, head)
	f.at, f.summed = len(head), len(head)
	return f, nil
}

// peek returns the next n bytes, which stay the next ones. Where the input
// ends before, it returns what there is, and an error.
func (f *frameReader) peek(n int) ([]byte, error) {
	if len(f.window)-f.at < n {
		if err := f.fill(n); err != nil {
			return f.window[f.at:], err
		}
	}
	return f.window[f.at : f.at+n], nil
}

// fill reads on until n bytes follow f.at. What lies before it is given up.
func (f *frameReader) fill(n int) error {
	f.digest()
	rest := f.window[f.at:]
	if cap(f.window) < n {
		f.window = make([]byte, 0, n)
	}
	f.window = append(f.window[:0], rest...)
	f.at, f.summed = 0, 0
	got, err := io.ReadAtLeast(f.r, f.window[len(rest):cap(f.window)], n-len(rest))
	f.window = f.window[:len(rest)+got]
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// digest gives the checksums what was read since the last time.
func (f *frameReader) digest() {
	b := f.window[f.summed:f.at]
	f.crc = crc32.Update(f.crc, castagnoli, b)
	if f.sum != nil {
		f.sum.Write(b)
	}
	f.summed = f.at
}

// next returns the next record, valid until the call after; io.EOF once the
// trailer and the checksum were there and right.
func (f *frameReader) next() (section, []byte, error) {
	s, head, n, err := f.head()
	if err != nil {
		return 0, nil, f.errorAt(err)
	}
	record, err := f.peek(head + n)
	if err != nil {
		return 0, nil, f.errorAt(err)
	}
	if s == sectionTrailer {
		return 0, nil, f.end(record, head)
	}
	f.at += len(record)
	f.counts[s-1]++
	return s, record[head:], nil
}

// head looks at a record's head: its section, its own length and the record's.
func (f *frameReader) head() (s section, size, record int, err error) {
	b, err := f.peek(1 + binary.MaxVarintLen64)
	if len(b) == 0 || err != nil && !errors.Is(err, io.ErrUnexpectedEOF) { // a short rest is seen below
		return 0, 0, 0, err
	}
	s = section(b[0])
	if !s.known() {
		return 0, 0, 0, &newerError{"snapshot " + s.String()}
	}
	if s < f.last {
		return 0, 0, 0, fmt.Errorf("section %s after %s", s, f.last)
	}
	f.last = s
	n, k := binary.Uvarint(b[1:])
	switch {
	case k == 0:
		return 0, 0, 0, io.ErrUnexpectedEOF
	case k < 0 || n > s.recordLimit():
		return 0, 0, 0, fmt.Errorf("a record of %d bytes is over the limit of %d", n, s.recordLimit())
	case k > 1 && b[k] == 0: // or one state had two hashes
		return 0, 0, 0, errors.New("a record's length is not in its shortest form")
	}
	return s, 1 + k, int(n), nil
}

// end checks the trailer, which is the next record, and what follows it.
func (f *frameReader) end(record []byte, head int) error {
	f.digest()
	var t trailer
	if err := decodeStrict(record[head:], &t); err != nil {
		return f.errorAt(err)
	}
	sum := t.Hash[:]
	if f.sum != nil {
		sum = f.sum.Sum(nil)
	}
	f.at += len(record)
	f.digest()
	want, err := f.peek(crc32.Size)
	if err != nil {
		return fmt.Errorf("snapshot checksum: %w", err)
	}
	if want := binary.BigEndian.Uint32(want); want != f.crc {
		return fmt.Errorf("snapshot is corrupt: checksum %08x, want %08x", f.crc, want)
	}
	if !slices.Equal(t.Counts, f.counts.trimmed()) {
		return fmt.Errorf("snapshot is incomplete: %v records per section, want %v", f.counts.trimmed(), t.Counts)
	}
	if string(sum) != string(t.Hash[:]) {
		return fmt.Errorf("snapshot is corrupt: state hash %x, want %x", sum, t.Hash)
	}
	f.at += crc32.Size
	if _, err := io.ReadFull(f.r, make([]byte, 1)); len(f.window) > f.at || !errors.Is(err, io.EOF) {
		return errors.New("snapshot goes on after its checksum")
	}
	return io.EOF
}

// errorAt names the place of an error: the section and the record in it.
func (f *frameReader) errorAt(err error) error {
	n := uint64(1)
	if f.last >= sectionMeta {
		n = max(f.counts[f.last-1], 1)
	}
	return fmt.Errorf("snapshot section %s, record %d: %w", f.last, n, err)
}
