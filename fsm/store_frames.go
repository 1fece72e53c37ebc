package fsm

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
)

// The snapshot format, version 1:
//
//	magic "HFSTATE", version (1 byte), kind (1 byte: 'F' full, 'P' portable)
//	records: section (1 byte), length (unsigned varint), CBOR
//	the trailer, a record of section 255: counts per section and the SHA-256
//	    of all records before it
//	CRC-32C of everything before, 4 bytes big-endian
//
// Sections come in ascending order. The SHA-256 of a full snapshot is the
// state's hash; the CRC also covers the header and the trailer.
const (
	snapshotMagic   = "HFSTATE"
	snapshotVersion = 1
	kindFull        = 'F'
	kindPortable    = 'P'
	maxRecordBytes  = 1 << 20
	maxRowBytes     = 64 << 20 // a table row, which many commands may have added to
)

type section byte

const (
	sectionMeta section = iota + 1
	sectionNode
	sectionRemoved
	sectionToken
	sectionTask
	sectionRequest
	sectionTrailer section = 255
)

// builtinSections names the sections that are not tables.
var builtinSections = [256]string{
	sectionMeta: "meta", sectionNode: "nodes", sectionRemoved: "removed nodes",
	sectionTask: "tasks", sectionRequest: "requests", sectionTrailer: "trailer",
}

func (s section) known() bool { return builtinSections[s] != "" || tableDefs[s] != nil }

func (s section) String() string {
	if def := tableDefs[s]; def != nil {
		return def.name
	}
	return cmp.Or(builtinSections[s], fmt.Sprintf("section %d", byte(s)))
}

func (s section) recordLimit() uint64 {
	if s > sectionRequest && s != sectionTrailer {
		return maxRowBytes
	}
	return maxRecordBytes
}

// sectionCounts holds the number of records of each section, from meta on.
type sectionCounts [sectionTrailer]uint64

// trimmed drops empty sections from the end but keeps the six of level 1, so
// that defining a table does not change snapshots that have none of its rows.
func (c *sectionCounts) trimmed() []uint64 {
	n := len(c)
	for n > int(sectionRequest) && c[n-1] == 0 {
		n--
	}
	return c[:n]
}

// trailer ends a snapshot. Counts has one number per section from meta on.
type trailer struct {
	Counts []uint64 `cbor:"1,keyasint"`
	Hash   [32]byte `cbor:"2,keyasint"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frameWriter writes records.
type frameWriter struct {
	w      *bufio.Writer
	crc    hash.Hash32
	sum    hash.Hash
	counts sectionCounts
	head   []byte
	n      int64
	err    error
}

func newFrameWriter(w io.Writer, kind byte) *frameWriter {
	crc := crc32.New(castagnoli)
	f := &frameWriter{w: bufio.NewWriterSize(w, 64<<10), crc: crc, sum: sha256.New()}
	f.write(append([]byte(snapshotMagic), snapshotVersion, kind))
	return f
}

func (f *frameWriter) write(b []byte) {
	if f.err != nil {
		return
	}
	f.crc.Write(b)
	_, f.err = f.w.Write(b)
	f.n += int64(len(b))
}

func (f *frameWriter) frame(s section, record []byte) {
	f.head = binary.AppendUvarint(append(f.head[:0], byte(s)), uint64(len(record)))
	f.write(f.head)
	f.write(record)
}

func (f *frameWriter) record(s section, record []byte) {
	f.frame(s, record)
	f.sum.Write(f.head)
	f.sum.Write(record)
	f.counts[s-1]++
}

func (f *frameWriter) value(s section, v any) {
	b, err := encMode.Marshal(v)
	if len(b) > maxRowBytes {
		err = fmt.Errorf("a row of %d bytes is over the limit of %d", len(b), maxRowBytes)
	}
	if err != nil && f.err == nil {
		f.err = fmt.Errorf("encode %s: %w", s, err)
	}
	f.record(s, b)
}

// close writes the trailer and returns the hash of the records.
func (f *frameWriter) close() (sum [32]byte, err error) {
	f.sum.Sum(sum[:0])
	b, err := encMode.Marshal(trailer{f.counts.trimmed(), sum})
	if err != nil && f.err == nil {
		f.err = fmt.Errorf("encode trailer: %w", err)
	}
	f.frame(sectionTrailer, b)
	f.write(f.crc.Sum(nil))
	if f.err != nil {
		return sum, f.err
	}
	return sum, f.w.Flush()
}
