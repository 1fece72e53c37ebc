package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// scanned is a sound record that was found in the file.
type scanned struct {
	round, seq, done uint64
	logs             []raft.Log
	values           []keyValue // of a record that holds no entries
}

// readJournal reads a journal and returns it ready for the next record, with
// the entries that the database may not have. Errors are errInconsistent, or
// the file's.
func readJournal(f blockFile, id []byte) (*journal, []raft.Log, error) {
	head := make([]byte, 4+4+journalIDSize+8+4)
	if _, err := f.ReadAt(head, 0); err != nil {
		return nil, nil, fmt.Errorf("%w: read its head: %w", errInconsistent, err)
	}
	le := binary.LittleEndian
	half := le.Uint64(head[8+journalIDSize:])
	if le.Uint32(head) == fileMagic && le.Uint32(head[4:]) > journalVersion {
		return nil, nil, fmt.Errorf("the journal is of version %d, this release knows %d: %w", le.Uint32(head[4:]), journalVersion, ErrFormat)
	}
	if half > 1<<30 || !bytes.Equal(head, journalHead(id, int(half))) {
		return nil, nil, fmt.Errorf("%w: its head is not that of the database's journal", errInconsistent)
	}
	j := &journal{f: f, half: int(half), sum: crc32.Checksum(id, castagnoli), values: map[string][]byte{}}
	records := map[uint64]scanned{}
	var newest scanned
	for n := range 2 {
		b, err := j.readHalf(n)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: read half %d: %w", errInconsistent, n, err)
		}
		for at := 0; at+recordHeader <= len(b); {
			r, size := j.parse(b[at:])
			if size == 0 {
				at = nextMagic(b, at+recordAlign)
				continue
			}
			records[r.seq] = r
			if r.seq > newest.seq {
				newest = r
			}
			at += size
		}
	}
	if err := j.readCheck(); err != nil {
		return nil, nil, err
	}
	done := max(j.checked, newest.done)
	var rest []raft.Log
	for seq := done + 1; seq <= newest.seq; seq++ {
		r, ok := records[seq]
		if !ok {
			return nil, nil, fmt.Errorf("%w: record %d of %d to %d is missing", errInconsistent, seq, done+1, newest.seq)
		}
		rest = append(rest, r.logs...)
		for _, v := range r.values {
			j.values[string(v.key)] = v.value
		}
	}
	// Where its newest meta page is damaged, bbolt falls back by a transaction and
	// says nothing, and the last one may have been this node's vote. Records that
	// were moved still tell it, back to the first that is missing.
	for seq := done; ; seq-- {
		r, ok := records[seq]
		if !ok {
			break
		}
		for _, v := range r.values {
			if _, newer := j.values[string(v.key)]; !newer {
				j.values[string(v.key)] = v.value
			}
		}
	}
	// The next record begins a round, in the half that is not the newest's: what
	// is torn there, or behind the newest, is overwritten in its turn.
	j.round, j.seq = newest.round+1, max(newest.seq, done)
	return j, rest, nil
}

// readHalf returns the content of a half. For one that holds only zeros, it
// returns nil and spares the memory.
func (j *journal) readHalf(n int) ([]byte, error) {
	start := int64(journalBlock + n*j.half)
	buf := make([]byte, min(len(zeros), j.half))
	for at := 0; at < j.half; at += len(buf) {
		part := buf[:min(len(buf), j.half-at)]
		if _, err := j.f.ReadAt(part, start+int64(at)); err != nil {
			return nil, err
		}
		if !bytes.Equal(part, zeros[:len(part)]) {
			whole := make([]byte, j.half)
			_, err := j.f.ReadAt(whole, start)
			return whole, err
		}
	}
	return nil, nil
}

// magicPrefix is how the magic of every kind of record begins.
const magicPrefix = "hfj"

// nextMagic returns the first aligned offset, from an aligned one, at which a record
// can begin. Most of a journal can be empty, which this passes over quickly.
func nextMagic(b []byte, from int) int {
	i := bytes.Index(b[from:], []byte(magicPrefix))
	if i < 0 {
		return len(b)
	}
	return align(from + i)
}

// readCheck takes what a sound check says.
func (j *journal) readCheck() error {
	b := make([]byte, checkSize)
	if _, err := j.f.ReadAt(b, checkAt); err != nil {
		return fmt.Errorf("%w: read its check: %w", errInconsistent, err)
	}
	if crc32.Update(j.sum, castagnoli, b[:8]) == binary.LittleEndian.Uint32(b[8:]) {
		j.checked = binary.LittleEndian.Uint64(b)
	}
	return nil
}

// parse returns the record at the beginning of b and its size, 0 if there is
// no sound one.
func (j *journal) parse(b []byte) (r scanned, size int) {
	le := binary.LittleEndian
	magic := le.Uint32(b)
	if magic != journalMagic && magic != valueMagic && magic != valuesMagic {
		return r, 0
	}
	length, count := uint64(le.Uint32(b[32:])), int(le.Uint32(b[36:]))
	if length > uint64(len(b)-recordHeader) {
		return r, 0
	}
	whole := b[:recordHeader+int(length)]
	if crc32.Update(j.sum, castagnoli, whole[8:]) != le.Uint32(b[4:]) {
		return r, 0
	}
	r = scanned{round: le.Uint64(b[8:]), seq: le.Uint64(b[16:]), done: le.Uint64(b[24:])}
	if magic == valueMagic {
		if uint64(count) > length {
			return scanned{}, 0
		}
		r.values = []keyValue{{whole[recordHeader : recordHeader+count], whole[recordHeader+count:]}}
		return r, align(len(whole))
	}
	if magic == valuesMagic {
		if r.values = parseValues(whole[recordHeader:], count); r.values == nil {
			return scanned{}, 0
		}
		return r, align(len(whole))
	}
	for rest := whole[recordHeader:]; count > 0; count-- {
		if len(rest) < recordEntry {
			return scanned{}, 0
		}
		n := uint64(le.Uint32(rest[17:]))
		if n > uint64(len(rest)-recordEntry) {
			return scanned{}, 0
		}
		end := recordEntry + int(n)
		r.logs = append(r.logs, raft.Log{Index: le.Uint64(rest), Term: le.Uint64(rest[8:]),
			Type: raft.LogType(rest[16]), Data: rest[recordEntry:end:end]})
		rest = rest[end:]
	}
	return r, align(len(whole))
}

// parseValues returns several values of one record, nil if they are not whole.
func parseValues(b []byte, count int) []keyValue {
	le := binary.LittleEndian
	var values []keyValue
	for ; count > 0; count-- {
		if len(b) < valueHead {
			return nil
		}
		k, v := uint64(le.Uint32(b)), uint64(le.Uint32(b[4:]))
		if b = b[valueHead:]; k+v > uint64(len(b)) {
			return nil
		}
		values = append(values, keyValue{b[:k], b[k : k+v]})
		b = b[k+v:]
	}
	return values
}
